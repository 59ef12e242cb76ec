/// The style sheet of the dashboard.
enum PageStyle {
  static let css = #"""
    :root {
      color-scheme: light dark;
      --page: #f3f4f6; --card: #fff; --text: #1b1f24; --muted: #59626d; --line: #d8dce1;
      --good: #14692e; --warn: #7d5200; --bad: #b3201b;
      --good-fill: #e1f4e5; --warn-fill: #fdf1cf; --bad-fill: #fde5e3;
    }
    @media (prefers-color-scheme: dark) {
      :root {
        --page: #111418; --card: #1b2026; --text: #e6e9ed; --muted: #9ba5b1; --line: #343c46;
        --good: #6fd68b; --warn: #f0c356; --bad: #ff9089;
        --good-fill: #15301d; --warn-fill: #372c0e; --bad-fill: #401a18;
      }
    }
    * { box-sizing: border-box; }
    body {
      margin: 0 auto; padding: 12px; max-width: 1280px;
      background: var(--page); color: var(--text); font: 14px/1.4 system-ui, sans-serif;
    }
    header { display: flex; flex-wrap: wrap; align-items: baseline; column-gap: 12px; }
    h1 { margin: 0; font-size: 20px; }
    h2 { margin: 0 0 6px; font-size: 15px; }
    p { margin: 4px 0; }
    small, .muted, th { color: var(--muted); font-weight: normal; }
    main { display: grid; gap: 10px; grid-template-columns: minmax(0, 1fr); }
    @media (min-width: 860px) { main { grid-template-columns: repeat(2, minmax(0, 1fr)); } }
    main.stale { opacity: .65; filter: grayscale(1); }
    section, .banner {
      padding: 10px 12px; border: 1px solid var(--line); border-radius: 6px;
      background: var(--card);
    }
    .wide { grid-column: 1 / -1; }
    .banner { margin: 8px 0 10px; font-size: 15px; overflow-wrap: anywhere; }
    .banner.stale { position: sticky; top: 0; z-index: 1; }
    .good { color: var(--good); }
    .warn { color: var(--warn); }
    .bad { color: var(--bad); }
    .banner.good { background: var(--good-fill); border-color: currentColor; }
    .banner.warn { background: var(--warn-fill); border-color: currentColor; }
    .banner.bad { background: var(--bad-fill); border-color: currentColor; }
    .scroll { max-height: 460px; overflow: auto; }
    table { width: 100%; border-collapse: collapse; font-variant-numeric: tabular-nums; }
    th, td { padding: 4px 10px 4px 0; text-align: left; vertical-align: top; white-space: nowrap; }
    th { position: sticky; top: 0; background: var(--card); font-size: 12px; }
    td { border-top: 1px solid var(--line); }
    td.text { min-width: 8em; white-space: normal; overflow-wrap: anywhere; }
    td.note { padding-top: 0; border: 0; color: var(--muted); white-space: normal; }
    td.note div { position: sticky; left: 0; max-width: calc(100vw - 66px); font-size: 12px; }
    .number { text-align: right; }
    .number + :not(.number) { padding-left: 14px; }
    .pair { display: flex; flex-wrap: wrap; align-items: start; gap: 8px 24px; }
    .pair table { flex: 1 1 200px; width: auto; }
    .names { max-height: 190px; overflow: auto; }
    progress { width: 56px; margin-right: 6px; }
    summary { color: var(--muted); cursor: pointer; }
    svg text { fill: var(--muted); font-size: 11px; }
    .c0 { color: #3d9be0; } .c1 { color: #e69f00; } .c2 { color: #1fae85; } .c3 { color: #cc79a7; }
    .c4 { color: #9b8cf2; } .c5 { color: #e8763a; } .c6 { color: #a3ad2f; } .c7 { color: #8a9bab; }
    .swatch { margin-right: 4px; }
    .legend { display: flex; flex-wrap: wrap; gap: 0 12px; font-size: 12px; }
    .legend svg { margin-right: 4px; }
    .chart { display: block; }
    .grid { stroke: var(--line); }
    .series { fill: none; stroke: currentColor; stroke-width: 2; stroke-linejoin: round; }
    .ring { display: block; width: 100%; max-width: 270px; margin: 0 auto; }
    .ring path { fill: currentColor; }
    .ring path.absent { fill: url(#hatch); }
    .ring path.replica { opacity: .6; }
    .ring pattern line { stroke: var(--bad); stroke-width: 2; }
    .ring text { text-anchor: middle; dominant-baseline: central; font-size: 13px; }
    .ring text.leader { fill: #111; font-size: 11px; font-weight: bold; }
    .ring text.total { fill: var(--text); font-size: 26px; }
    """#
}
