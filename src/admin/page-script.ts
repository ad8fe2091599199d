import { readFileSync } from 'node:fs'

const IDIOMORPH = readFileSync(
  new URL(import.meta.resolve('idiomorph/dist/idiomorph.min.js')),
  'utf8',
)

/** The time between two refreshes. A large page, as with a hundred routes, costs its member and the network more. */
export const REFRESH = { usualMs: 1_000, largeMs: 2_000, largeLength: 150_000 } as const

/**
 * Fetches the page again and again, and changes only what differs. A member needs up to 2 s when a peer hangs, so figures
 * count as old after 3.5 s. The banner is outside `#page`, which is the part that the member renders.
 */
export const SCRIPT = `${IDIOMORPH}
const find = (selector, within = document) => within.querySelector(selector)
let shownMs = Date.now()
let title = document.title
let refusal = ''
let periodMs = ${REFRESH.usualMs}
let isPressed = false
for (const type of ['pointerdown', 'pointerup', 'pointercancel', 'contextmenu', 'blur'])
  addEventListener(type, () => setTimeout(() => { isPressed = type === 'pointerdown' }))

function showAge() {
  const ageMs = Date.now() - shownMs
  const isPaused = find('#live')?.checked === false
  const isOld = ageMs > 3500
  const why = isPaused || isPressed ? 'Paused.' : find('#page').dataset.member + (refusal || ' does not answer.')
  const since = new Date(shownMs).toLocaleTimeString()
  find('#old').hidden = !isOld
  find('#old').textContent = isOld ? why + ' This page is ' + Math.round(ageMs / 1000) + ' s old, from ' + since + '.' : ''
  document.title = (isOld ? '(old) ' : '') + title
}

function show(next) {
  // Another version of Aries serves the page.
  if (['style', 'script'].some((tag) => find(tag, next).textContent !== find(tag).textContent)) return location.reload()
  const selection = getSelection()
  const ends = [selection.anchorNode, selection.anchorOffset, selection.focusNode, selection.focusOffset]
  const hadSelection = !selection.isCollapsed
  const chips = [...document.querySelectorAll('.chip')].map((chip) => [chip, chip.parentNode, chip.getBoundingClientRect()])
  Idiomorph.morph(find('#page'), find('#page', next), {
    ignoreActiveValue: true,
    callbacks: {
      beforeNodeMorphed: (old, now) => old.nodeName !== 'INPUT' && !old.isEqualNode(now),
      beforeAttributeUpdated: (name) => name !== 'open',
    },
  })
  if (hadSelection && ends[0].isConnected && ends[2].isConnected) {
    for (const i of [1, 3]) ends[i] = Math.min(ends[i], ends[i - 1].length ?? ends[i - 1].childNodes.length)
    selection.setBaseAndExtent(...ends)
  }
  // A worker that has moved glides to the box of its new node.
  for (const [chip, box, from] of matchMedia('(prefers-reduced-motion)').matches ? [] : chips) {
    if (!chip.isConnected || chip.parentNode === box) continue
    const to = chip.getBoundingClientRect()
    chip.animate({ translate: [from.x - to.x + 'px ' + (from.y - to.y) + 'px', '0 0'] }, 500)
  }
  title = next.title
  shownMs = Date.now()
}

async function refresh() {
  // An address with a password in it cannot be fetched.
  const response = await fetch(location.origin + location.pathname + location.search, { signal: AbortSignal.timeout(5000), headers: { accept: 'text/html' } })
  const text = await response.text()
  periodMs = text.length > ${REFRESH.largeLength} ? ${REFRESH.largeMs} : ${REFRESH.usualMs}
  const next = new DOMParser().parseFromString(text, 'text/html')
  refusal = response.status === 401 ? ' asks for a login: reload the page.' : ''
  if (!isPressed && find('#page[data-member]', next)) show(next)
}

addEventListener('DOMContentLoaded', async () => {
  if (!find('#page[data-member]')) return
  setInterval(showAge, 250)
  const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
  for (let period = sleep(periodMs); ; ) {
    await period
    while (document.hidden || isPressed || find('#live')?.checked === false) await sleep(100)
    period = sleep(periodMs)
    await refresh().catch(() => {})
    showAge()
  }
})
`
