export const STYLE = `
:root {
  color-scheme: light dark;
  --ground: light-dark(#f5f6f8, #14161a); --paper: light-dark(#fff, #1d2025); --ink: light-dark(#1c1f24, #e4e6ea);
  --faint: light-dark(#5f6774, #9aa1ac); --line: light-dark(#e3e6ea, #2c3037); --calm: light-dark(#2b6fb3, #6aa9e0);
  --good: light-dark(#19763f, #56c483); --warm: light-dark(#a35f00, #e0a03c); --hot: light-dark(#c0262d, #f07c7c);
  scroll-padding-top: 3.5rem;
}
* { box-sizing: border-box }
body { margin: 0 auto; max-width: 84rem; padding: 1.2rem 1.5rem 3rem; background: var(--ground); color: var(--ink);
  font: 14px/1.45 system-ui, sans-serif; font-variant-numeric: tabular-nums; overflow-wrap: anywhere }
#old { position: fixed; inset: 0 0 auto; z-index: 1; margin: 0; padding: .7rem 1.5rem; background: #b3232a; color: #fff;
  font-weight: 600; text-align: center; pointer-events: none }
#old:not([hidden]) + #page main { filter: grayscale(1); opacity: .6 }
header { display: flex; flex-wrap: wrap; gap: .2rem 1rem; align-items: baseline; margin-bottom: 1rem }
header label { margin-left: auto }
h1 { margin: 0; font-size: 1.35rem }
h2 { margin: 0 0 .5rem; font-size: 1rem }
p { margin: .2rem 0 }
a { color: var(--calm); text-decoration: none }
a:hover { text-decoration: underline }
small { color: var(--faint); font-size: .85rem; font-weight: 400 }
code { font-size: .92em }
.good { --tone: var(--good) }
.warm { --tone: var(--warm) }
.hot { --tone: var(--hot) }
span.warm, span.hot, span.good { color: var(--tone); font-weight: 600 }
main { display: grid; grid-template-columns: minmax(0, 1fr); gap: 1rem }
.card { min-width: 0; padding: .9rem 1.1rem; border: 1px solid var(--line); border-radius: 10px; background: var(--paper) }
.card:is(.good, .warm, .hot) { border-left: 5px solid var(--tone) }
.card.hot { border-color: var(--hot); background: color-mix(in srgb, var(--hot) 8%, var(--paper)) }
.answers { display: grid; grid-template-columns: minmax(0, 2fr) minmax(0, 1fr); gap: 1rem }
.answers h2 { margin: 0; color: var(--tone); font-size: 1.5rem }
.figures { display: flex; flex-wrap: wrap; gap: .5rem 2rem; align-items: end; margin-top: .6rem }
.figures b { display: block; font-size: 1.25rem; font-weight: 600 }
.figures .chart { flex: 1 1 10rem; height: 2.8rem }
ul { margin: 0; padding-left: 1.2rem }
li { margin-top: .2rem; white-space: pre-line }
.chart { display: inline-block; width: 5rem; height: 1.1rem; border-bottom: 1px solid var(--line); fill: var(--calm); vertical-align: middle }
.chart .failed { fill: var(--hot) }
.trend { display: inline-block; min-width: 4.2rem }
.boxes { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(17rem, 100%), 1fr)); gap: 1rem }
.boxes + .boxes { margin-top: 1rem }
h3 { display: flex; flex-wrap: wrap; justify-content: space-between; gap: 0 .6rem; align-items: baseline; margin: 0 0 .4rem; font-size: 1.05rem }
h3 > :last-child { font-size: .85rem }
.bar { display: grid; grid-template-columns: 4.8rem 1fr auto; gap: .6rem; align-items: center; font-size: .85rem }
.bar > :last-child { min-width: 7.5rem; text-align: right; color: var(--faint) }
.track { height: .5rem; overflow: hidden; border-radius: 3px; background: var(--line) }
.track i { display: block; height: 100%; background: var(--calm) }
.track i:is(.warm, .hot) { background: var(--tone) }
pre { margin: .5rem 0 0; overflow-x: auto }
.chips { display: flex; flex-wrap: wrap; align-items: start; gap: .35rem; margin-top: .6rem }
.chip { max-width: 100%; padding: .1rem .5rem; overflow: hidden; border-radius: 99px; color: inherit; font-size: .85rem;
  text-overflow: ellipsis; white-space: nowrap;
  background: color-mix(in srgb, var(--warm) calc(var(--heat) * 60%), light-dark(#e8eef5, #2a323c)) }
form { float: right; margin-top: -2rem }
input[type=search] { padding: .2rem .5rem; border: 1px solid var(--line); border-radius: 6px; background: var(--ground);
  color: inherit; font: inherit }
.scroll { clear: both; overflow-x: auto }
table { width: 100%; border-collapse: collapse }
th, td { padding: .3rem 1rem .3rem 0; border-top: 1px solid var(--line); text-align: left; white-space: nowrap }
th { border: 0; color: var(--faint); font-size: .8rem; font-weight: 500 }
td.long { min-width: 9rem; max-width: 30rem; white-space: normal }
:is(th, td):last-child { padding-right: 0 }
tr.hot { background: color-mix(in srgb, var(--hot) 10%, transparent) }
.right { text-align: right }
@media (max-width: 72rem) { td .chart { width: 2.5rem } }
@media (max-width: 56rem) {
  body { padding: .8rem .7rem 2rem }
  .answers { grid-template-columns: minmax(0, 1fr) }
  .figures { column-gap: 1.2rem }
  form { float: none; margin: 0 0 .5rem }
  table, tbody { display: block }
  tr { display: flex; flex-wrap: wrap; gap: .1rem .9rem; padding: .45rem 0; border-top: 1px solid var(--line) }
  tr:has(th):not(:has(a)), th:not(:has(a)), td:empty, td.none { display: none }
  th, td, td.long { min-width: 0; max-width: none; padding: 0; border: 0; white-space: normal }
  td:first-child { flex-basis: 100%; font-weight: 600 }
  td:not(:first-child)::before { content: attr(data-title) ' '; color: var(--faint); font-size: .8rem }
  .trend { min-width: 0; margin-left: .3rem }
}
`
