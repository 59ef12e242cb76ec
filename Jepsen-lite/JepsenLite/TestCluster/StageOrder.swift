/// An interactive command of `jepsen-lite stage`.
enum StageOrder: Hashable {
  case cut(Partition)
  /// Delays the outgoing traffic of one node, or of all nodes if `node` is `nil`.
  case slow(node: Int?, milliseconds: Int)
  case heal
  case kill([Int])
  case start([Int])
  case pause([Int])
  case resume([Int])
  case status
  case wait(milliseconds: Int)
  case help
  case quit

  /// Help text with one line per command.
  static let overview = """
    cut n3             n3, and clients beside it, reach no other node
    cut n1 n2          n1 and n2 do not reach each other
    cut n1->n2         what n1 sends n2 gets lost
    slow 100 ms        all that nodes send takes so long; slow n3 100 ms: n3's
    heal               all links are as before, and stopped nodes go on
    kill n2, start n2  kill -9 of its process; and again, with what it had
    pause n2, resume n2
    status             who runs, who leads, and what is cut
    wait 5 s           before the next order
    quit               ends the nodes; their data stays
    """

  /// Parses a command. Returns `nil` for an empty line.
  init?(_ line: String, nodes: Int) throws(FaultSchedule.Problem) {
    var words = ScheduleWords(line.prefix { $0 != "#" })
    if words.isEmpty { return nil }
    let verb = try words.word("an order")
    switch verb {
    case "cut": self = .cut(try Self.partition(&words))
    case "slow":
      var node: Int?
      if words.next?.first == "n" { node = try Self.nodes(&words).first }
      self = .slow(node: node, milliseconds: try words.time())
    case "heal": self = .heal
    case "kill": self = .kill(try Self.nodes(&words))
    case "start": self = .start(try Self.nodes(&words))
    case "pause": self = .pause(try Self.nodes(&words))
    case "resume": self = .resume(try Self.nodes(&words))
    case "status": self = .status
    case "wait": self = .wait(milliseconds: try words.time())
    case "help": self = .help
    case "quit", "exit": self = .quit
    default: throw .init(text: "there is no order '\(verb)': help lists those that there are")
    }
    guard words.isEmpty else { throw .init(text: "'\(words.remaining)' is too much") }
    let strange = named.first { !(1...nodes).contains($0) }
    if let strange { throw .init(text: "there is no n\(strange): the nodes are n1 to n\(nodes)") }
  }

  private static func nodes(_ words: inout ScheduleWords) throws(FaultSchedule.Problem) -> [Int] {
    var nodes: [Int] = []
    repeat {
      nodes += try NodeChoice.nodes(try words.word("a node"))
    } while words.next?.first == "n"
    return nodes
  }

  /// Parses a network partition of the form `n3`, `n1 n2`, `n1->n2` or `n1,n2/n3`.
  private static func partition(
    _ words: inout ScheduleWords
  ) throws(FaultSchedule.Problem) -> Partition {
    let word = try words.word("a node")
    if word.contains(">") { return .links(try NodeLink.list(word)) }
    if word.contains("/") { return .groups(try Partition.groups(word)) }
    let one = try NodeChoice.nodes(word)
    guard words.next?.first == "n" else { return .isolate(.these(one)) }
    return .groups([one, try NodeChoice.nodes(try words.word("a node"))])
  }

  private var named: [Int] {
    switch self {
    case .cut(.links(let links)): links.flatMap { [$0.from, $0.to] }
    case .cut(.groups(let groups)): groups.flatMap(\.self)
    case .cut(.isolate(.these(let nodes))): nodes
    case .slow(let node, _): node.map { [$0] } ?? []
    case .kill(let nodes), .start(let nodes), .pause(let nodes), .resume(let nodes): nodes
    default: []
    }
  }
}
