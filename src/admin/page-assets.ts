/** Replaces `main` every second, and animates workers to their new node. */
export const LIVE = `
const live = document.querySelector('#live')
const places = (main) => [...main.querySelectorAll('[data-place]')].map((worker) => worker.dataset.place).join()
const look = async () => {
  if (!live.checked || document.hidden) return
  try {
    const answer = await fetch(location.href)
    if (!answer.ok) throw new Error(answer.statusText)
    const page = new DOMParser().parseFromString(await answer.text(), 'text/html')
    const [before, now] = [document, page].map((each) => each.querySelector('main'))
    const take = () => before.replaceWith(now)
    if (document.startViewTransition && places(before) !== places(now)) await document.startViewTransition(take).finished
    else take()
    delete document.body.dataset.away
  } catch {
    document.body.dataset.away ??= 'no response since ' + new Date().toLocaleTimeString()
  }
}
const turn = () => look().finally(() => setTimeout(turn, 1000))
turn()
`

export const STYLE = `
:root {
  color-scheme: light dark;
  --ground: light-dark(#f6f7f9, #14161a); --paper: light-dark(#fff, #1d2025); --ink: light-dark(#1c1f24, #e4e6ea);
  --faint: light-dark(#6b7280, #9aa1ac); --line: light-dark(#e3e6ea, #2c3037); --calm: light-dark(#3b82c4, #5b9fdb);
  --warm: light-dark(#c77700, #e0a03c); --hot: light-dark(#c43b3b, #e06c6c);
}
* { box-sizing: border-box }
body { margin: 0 auto; max-width: 92rem; padding: 1.2rem 1.5rem 3rem; background: var(--ground); color: var(--ink);
  font: 14px/1.45 system-ui, sans-serif; font-variant-numeric: tabular-nums }
body[data-away]::before { content: attr(data-away); display: block; margin-bottom: 1rem; padding: .5rem .8rem;
  border-radius: 6px; background: var(--hot); color: #fff }
body[data-away] main { opacity: .5 }
header { display: flex; flex-wrap: wrap; gap: .4rem 1.2rem; align-items: baseline }
h1 { margin: 0; font-size: 1.35rem }
h2 { margin: 2rem 0 .6rem; font-size: 1rem }
a { color: var(--calm); text-decoration: none }
a:hover { text-decoration: underline }
small, .faint { color: var(--faint); font-size: .85em; font-weight: 400 }
form { margin-left: auto; display: flex; gap: .8rem; align-items: center }
input[type=search] { padding: .25rem .5rem; border: 1px solid var(--line); border-radius: 6px; background: var(--paper);
  color: inherit; font: inherit }
.notes { margin: 1rem 0 0; padding: .6rem .8rem .6rem 2rem; border-left: 3px solid var(--warm); background: var(--paper) }
.trend { display: inline-grid; grid-template-columns: 6rem 3.6rem; gap: .5rem; align-items: center; vertical-align: middle }
.trend span { text-align: right }
.trend svg { display: block; width: 100%; height: 1.1rem; border-bottom: 1px solid var(--line); fill: var(--calm) }
.trend.errors svg { fill: var(--hot) }
.nodes { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(20rem, 100%), 1fr)); gap: 1rem; margin-top: 1.2rem }
.box { padding: .8rem 1rem 1rem; border: 1px solid var(--line); border-radius: 10px; background: var(--paper) }
.box.away { opacity: .55 }
.box h3 { display: flex; justify-content: space-between; align-items: baseline; margin: 0 0 .5rem; font-size: 1.05rem }
.bar { display: grid; grid-template-columns: 4.2rem 1fr 8.5rem; gap: .6rem; align-items: center; font-size: .85em }
.bar span:last-child { text-align: right; color: var(--faint) }
.track { height: .5rem; overflow: hidden; border-radius: 3px; background: var(--line) }
.part { display: block; height: 100%; background: var(--calm) }
.part.warm { background: var(--warm) }
.part.hot { background: var(--hot) }
.out { color: var(--hot) }
.draining { color: var(--warm) }
pre { padding: .8rem 1rem; overflow-x: auto; border: 1px solid var(--line); border-radius: 10px; background: var(--paper) }
.workers { display: flex; flex-wrap: wrap; align-items: start; gap: .35rem; margin-top: .7rem; min-height: 1.8rem }
.worker { max-width: 100%; padding: .1rem .5rem; overflow: hidden; border-radius: 99px; color: inherit; font-size: .85em;
  text-overflow: ellipsis; white-space: nowrap;
  background: color-mix(in srgb, var(--hot) calc(var(--heat) * 60%), light-dark(#e8eef5, #2a323c)) }
.scroll { overflow-x: auto }
table { border-collapse: collapse; min-width: min(100%, 50rem) }
th, td { padding: .3rem 1.2rem .3rem 0; border-bottom: 1px solid var(--line); text-align: left; white-space: nowrap }
th { color: var(--faint); font-size: .8em; font-weight: 500 }
.right { text-align: right }
td:last-child { white-space: normal }
@media (max-width: 92rem) { .trend { grid-template-columns: 3rem 3.6rem } }
@media (max-width: 48rem) {
  body { padding: 1rem 1rem 2rem }
  table, tbody { display: block; min-width: 0 }
  tr { display: flex; flex-wrap: wrap; gap: .1rem 1rem; padding: .5rem 0; border-bottom: 1px solid var(--line) }
  tr:has(th):not(:has(a)), td:empty { display: none }
  th, td { padding: 0; border: 0 }
  td { white-space: normal; overflow-wrap: anywhere }
  td:first-child { flex-basis: 100% }
  td:not(:first-child)::before { content: attr(data-title) ' '; color: var(--faint); font-size: .8em }
  .trend { grid-template-columns: 4rem auto }
}
::view-transition-group(*) { animation-duration: .5s }
::view-transition-old(root), ::view-transition-new(root) { animation: none }
@media (prefers-reduced-motion) { ::view-transition-group(*) { animation: none } }
`
