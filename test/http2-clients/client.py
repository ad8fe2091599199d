"""Python's httpx. See main.ts."""

import asyncio
import pathlib
import ssl
import sys

import httpx

url, authority, body_file = sys.argv[1:]
body = pathlib.Path(body_file).read_bytes()


async def run(client, action):
    if action == "cancel":
        async with client.stream("GET", url + action):
            return action
    if action == "download":
        response = await client.get(url + action)
        return f"{action} {response.status_code} {len(response.content)}"
    response = await client.post(url + action, content=body)
    return f"{action} {response.status_code}"


async def main():
    context = ssl.create_default_context(cafile=authority)
    async with httpx.AsyncClient(http2=True, verify=context, timeout=60, trust_env=False) as client:
        # Requests share a connection only when it is open.
        await run(client, "download")
        actions = 4 * ["upload", "download", "cancel", "refuse", "forbid"]
        print(*await asyncio.gather(*(run(client, action) for action in actions)), sep="\n")


asyncio.run(main())
