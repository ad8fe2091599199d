/** A task whose response fails after its first piece. */
export default (): Response => {
  const pieces = async function* () {
    yield new TextEncoder().encode('first')
    await new Promise((resolve) => setTimeout(resolve, 20))
    throw new Error('no second piece')
  }
  return new Response(ReadableStream.from(pieces()))
}
