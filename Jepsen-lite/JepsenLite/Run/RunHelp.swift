/// The text of `jepsen-lite run --help`.
enum RunHelp {
  static let options = """
    usage: jepsen-lite run --out DIR [options]
    Starts local nodes, applies load through proxies, injects faults, and checks
    the results that the clients observed. Writes report.html, report.txt,
    summary.json, junit.xml, row.md, history.jsonl, faults.jsonl, schedule.txt (the
    injected faults, for replay) and the nodes' logs to DIR.
      --workload W     client workload (register); see below
      --nemesis N,…    faults to inject (none); see below
      --groups G       sides for the partition nemesis, such as n1,n2/n3
      --schedule FILE  read faults from a file instead: 'at 10 s: cut n3 for 5 s'
      --seconds S      duration of the load (60); membership changes may extend it
      --rate N         operations per second across all clients; 0: no limit (200)
      --clients N      number of clients (10)
      --nodes N        number of nodes (3)
      --seed N         random seed for the load and the faults (1)
      --keys N         number of keys in use (depends on the workload)
      --timeout S      timeout of each operation (2)
      --min-rate N     the run is invalid if fewer operations complete per second
                       (rate / 5, or 10 with --rate 0)
      --system S       system under test: kvnode or etcd (kvnode)
      --bin DIR        directory of the node executable (jepsen-lite's directory)
      --reads K        kvnode's linearizable reads: read-index or lease (read-index)
      --mode M         mode of the keyspace under test: cp or ap (cp)
      --level L        consistency level for ap: one, quorum or all (quorum)
      --conflict C     conflict resolution for ap: lww or siblings (lww)
      --log-keep B     amount of Raft log that each kvnode retains, such as 1MiB
      --plant NAME     enable a deliberate bug (planted fault) to test the checks;
                       needs a kvnode built with planted faults
      --force          overwrite an earlier run in DIR
      --keep-data      keep the nodes' data even if the run passes
      --config FILE    read 'flag = value' lines; command-line flags override them
    exit codes: 0 passed, 1 violated, 2 usage, 3 unknown, 4 invalid run
    """

  static func text(nemeses: [(name: String, text: String, nodes: Int)]) -> String {
    var text = options + "\nworkloads:\n"
    for entry in WorkloadCatalog.all { text += line(entry.name, entry.text) }
    text += "nemeses:\n"
    for nemesis in nemeses {
      let least = nemesis.nodes > 3 ? " (\(nemesis.nodes) nodes)" : ""
      text += line(nemesis.name, nemesis.text + least)
    }
    return String(text.dropLast())
  }

  /// Formats a name and its wrapped description as two columns, within a total width of 80.
  private static func line(_ name: String, _ text: String) -> String {
    let indent = 21
    var lines: [String] = []
    var current = "  " + name
    current += String(repeating: " ", count: max(2, indent - current.count))
    for word in text.split(separator: " ") {
      if current.count + word.count > 79 {
        lines.append(trimmedEnd(current))
        current = String(repeating: " ", count: indent)
      }
      current += word + " "
    }
    lines.append(trimmedEnd(current))
    return lines.joined(separator: "\n") + "\n"
  }

  private static func trimmedEnd(_ text: String) -> String {
    String(text.reversed().drop { $0 == " " }.reversed())
  }
}
