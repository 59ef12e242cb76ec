/// The report's style sheet. It is inlined so that the page is a single file.
enum Style {
  /// The SVG patterns that distinguish bad outcomes without relying on color.
  static let patterns = """
    <svg class="patterns" aria-hidden="true"><defs>
    <pattern id="refused" width="5" height="5" patternUnits="userSpaceOnUse"
      patternTransform="rotate(45)"><rect width="5" height="5" fill="var(--refused)"/>
    <rect width="1.6" height="5" fill="var(--paper)"/></pattern>
    <pattern id="unknown" width="3" height="3" patternUnits="userSpaceOnUse">
    <rect width="3" height="3" fill="var(--unknown)"/>
    <rect width="3" height="1" fill="var(--paper)"/></pattern>
    <pattern id="lost" width="5" height="5" patternUnits="userSpaceOnUse">
    <rect width="5" height="5" fill="var(--lost)"/>
    <circle cx="2.5" cy="2.5" r="0.9" fill="var(--paper)"/></pattern>
    </defs></svg>
    """

  static let css = """
    :root { color-scheme: light dark; --ink: #1d2329; --soft: #5d6872; --paper: #ffffff;
      --box: #f5f7f9; --rule: #dfe4e9; --ok: #2f7fb8; --unknown: #e0a100; --refused: #c9483c;
      --fault: #d9534f; --leader: #1f6f8b; --follower: #9cc5d6; --paused: #e0a100;
      --down: #b23b3b; --good: #1f8a4c; --bad: #c0342b; --calm: #a9cfe8;
      --slow: #ecd9a0; --lost: #6b1140; --harm: #fbe3e0; --harm-ink: #9c2118; }
    @media (prefers-color-scheme: dark) { :root { --ink: #e6ebef; --soft: #9aa7b2;
      --paper: #14181c; --box: #1c2227; --rule: #313a42; --ok: #58a6dd; --follower: #3f6675;
      --leader: #63b9d6; --refused: #e8685c; --calm: #33566f; --lost: #ff9ecb; --harm: #43201e;
      --harm-ink: #ffb4ab; --slow: #7a6a35; } }
    * { box-sizing: border-box; }
    body { margin: 0 auto; max-width: 1120px; padding: 24px 28px 60px; color: var(--ink);
      background: var(--paper); font: 15px/1.5 system-ui, "DejaVu Sans", sans-serif; }
    h1 { font-size: 24px; margin: 0 0 4px; } h2 { font-size: 18px; margin: 34px 0 8px; }
    p { margin: 6px 0; } .soft { color: var(--soft); }
    code, pre { font: 13px/1.5 ui-monospace, "DejaVu Sans Mono", monospace; }
    pre { background: var(--box); padding: 10px 12px; border-radius: 6px; overflow-x: auto;
      white-space: pre-wrap; }
    .badge { display: inline-block; padding: 1px 10px; border-radius: 11px; color: #fff;
      font-weight: 600; font-size: 13px; background: var(--soft); white-space: nowrap; }
    .badge.passed { background: var(--good); } .badge.violated { background: var(--bad); }
    .badge.allowed { background: #6b7280; }
    h3 { font-size: 16px; margin: 14px 0 2px; } h3 .soft { font-size: 14px; font-weight: 400; }
    .badge.unknown, .badge.invalid { background: #a86f00; }
    .opening { background: var(--box); border-radius: 8px; padding: 8px 14px; margin: 10px 0;
      overflow-wrap: anywhere; }
    .opening p { margin: 3px 0; } .opening b { font-size: 17px; }
    .cards { display: flex; flex-wrap: wrap; gap: 10px; margin: 16px 0; }
    .card { background: var(--box); border-radius: 8px; padding: 8px 14px; min-width: 120px; }
    .card b { display: block; font-size: 19px; font-weight: 600; }
    .card span { color: var(--soft); font-size: 13px; }
    .scroll { overflow-x: auto; }
    table { border-collapse: collapse; width: 100%; font-size: 14px; }
    th { text-align: left; color: var(--soft); font-weight: 600; font-size: 13px; }
    th, td { overflow-wrap: anywhere; padding: 5px 10px 5px 0; border-bottom: 1px solid var(--rule);
      vertical-align: top; } td.n, th.n { text-align: right; white-space: nowrap; }
    td.w, th.w { white-space: nowrap; overflow-wrap: normal; }
    td:first-child:has(+ td > .badge), td:has(> .badge) + td:not(:last-child) { min-width: 14em; }
    .overview { margin-top: 12px; font-size: 16px; }
    @media (min-width: 1000px) { .overview { table-layout: fixed; }
      .overview tr > :first-child { width: 270px; } }
    .overview th, .overview td { padding: 5px 12px; overflow-wrap: normal; vertical-align: middle; }
    .overview th { color: var(--ink); font-size: 16px; }
    .overview th[scope=row] { font-weight: 400; padding-left: 0; }
    .overview small { display: block; color: var(--soft); font-size: 12px; font-weight: 400; }
    .overview th[scope=col] { white-space: normal; vertical-align: top; }
    .overview .harm { background: var(--harm); } .harm b { color: var(--harm-ink); }
    .footnote { color: var(--soft); font-size: 13px; }
    .panels { display: grid; grid-template-columns: repeat(3, 1fr); gap: 4px 12px; }
    figure { margin: 0; } figcaption { font-size: 13px; margin-bottom: 2px; }
    @media (max-width: 760px) { body { padding: 16px 12px 40px; } h1 { font-size: 20px; }
      .panels { grid-template-columns: minmax(0, 420px); }
      .overview th, .overview td { padding: 5px 3px; font-size: 13px; }
      .overview small { font-size: 10px; white-space: normal; }
      table.long { min-width: 720px; } }
    svg { width: 100%; height: auto; display: block; } .scroll svg { min-width: 900px; }
    svg.patterns { position: absolute; width: 0; height: 0; }
    svg text { font: 11px system-ui, "DejaVu Sans", sans-serif; fill: var(--soft); }
    svg text.name, svg text.operation-name { fill: var(--ink); }
    svg text.name { font-weight: 600; font-size: 12px; }
    svg text.fault-name { fill: var(--fault); font-size: 10px; }
    .grid { stroke: var(--rule); stroke-width: 1; }
    .axis { stroke: var(--soft); stroke-width: 1; } .band { fill: var(--rule); }
    .edge { stroke: var(--ink); stroke-width: 0.8; stroke-dasharray: 3 2; }
    .fault { fill: var(--fault); opacity: 0.16; } .fault.idle { opacity: 0.06; }
    .fault.members { fill: var(--leader); }
    .bar { shape-rendering: crispEdges; } .bar.ok { fill: var(--ok); }
    .bar.unknown { fill: url(#unknown); } .bar.refused { fill: url(#refused); }
    .bar.good { fill: var(--calm); } .bar.lost { fill: url(#lost); }
    .bar.slow { fill: var(--slow); } .bar.race { fill: var(--soft); }
    .bar.lag { fill: url(#unknown); }
    .cut.isolated { fill: url(#refused); } .cut.partial { fill: url(#unknown); }
    .line { fill: none; stroke-width: 1.4; } .line.median { stroke: var(--ok); }
    .line.high { stroke: var(--unknown); stroke-dasharray: 5 2; }
    .line.longest, .line.shed { stroke: var(--refused); stroke-dasharray: 1.5 2; }
    .line.offered { stroke: var(--leader); stroke-width: 2; stroke-dasharray: 5 2; }
    .line.completed { stroke: var(--ok); stroke-width: 3; }
    .line.stored { stroke: var(--unknown); stroke-width: 4; }
    .line.delivered { stroke: var(--leader); stroke-width: 2; stroke-dasharray: 5 2; }
    .state { rx: 3; } .state.leader { fill: var(--leader); }
    .state.follower, .state.running { fill: var(--follower); }
    .state.paused { fill: var(--paused); } .state.down { fill: var(--down); opacity: 0.55; }
    .operation { rx: 3; stroke-width: 1; } .operation.other { fill: var(--soft); opacity: 0.16; }
    .operation.reading { fill: #58a6dd66; stroke: #2f7fb8; }
    .operation.writing { fill: #3fae6a66; stroke: #1f8a4c; }
    .operation.unknown { fill: #e0a10055; stroke: #e0a100; stroke-dasharray: 4 3; }
    .operation.refused { fill: #c9483c33; stroke: #c9483c; }
    .dependency { fill: none; stroke: var(--ink); stroke-width: 1.4; }
    .key { font-size: 13px; color: var(--soft); margin: 2px 0 6px; }
    .key span { display: inline-block; margin-right: 14px; }
    .key svg { display: inline-block; width: 20px; margin-right: 5px; vertical-align: -2px; }
    ol { margin: 8px 0; padding-left: 24px; }
    """
}
