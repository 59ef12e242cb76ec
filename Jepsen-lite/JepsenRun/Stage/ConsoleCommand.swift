/// An interactive command of `jepsen-lite stage`.
enum ConsoleCommand: Hashable {
  case cut(NetworkPartition)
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

  /// Help text that lists the commands by example.
  static let overview = """
    cut n3             isolate n3 and its clients from all other nodes
    cut n1 n2          cut the links between n1 and n2
    cut n1->n2         drop traffic from n1 to n2
    slow 100 ms        delay traffic from all nodes
    slow n3 100 ms     delay traffic from n3 only
    heal               restore all links and resume paused nodes
    kill n2            kill n2 with SIGKILL
    start n2           restart n2 with its data
    pause n2           suspend the process of n2
    resume n2          resume n2 after a pause
    status             show running nodes, leaders and cut links
    wait 5 s           wait before the next command
    quit               stop the nodes and keep their data
    """

  /// Parses a command. Returns `nil` if the line is empty or has only a `#` comment.
  init?(_ line: String, nodes: Int) throws(FaultSchedule.Problem) {
    var words = ScheduleTokenizer(line)
    if words.isEmpty { return nil }
    let verb = try words.word("a command")
    switch verb {
    case "cut": self = .cut(try Self.partition(&words))
    case "slow":
      let named = words.next?.first == "n" ? try Self.nodes(&words) : []
      guard named.count <= 1 else { throw .init(text: "slow takes one node, or none for all") }
      self = .slow(node: named.first, milliseconds: try words.time())
    case "heal": self = .heal
    case "kill": self = .kill(try Self.nodes(&words))
    case "start": self = .start(try Self.nodes(&words))
    case "pause": self = .pause(try Self.nodes(&words))
    case "resume": self = .resume(try Self.nodes(&words))
    case "status": self = .status
    case "wait": self = .wait(milliseconds: try words.time())
    case "help": self = .help
    case "quit", "exit": self = .quit
    default: throw .init(text: "unknown command '\(verb)': type 'help' for a list")
    }
    guard words.isEmpty else { throw .init(text: "unexpected text '\(words.remaining)'") }
    let unknown = named.first { !(1...nodes).contains($0) }
    if let unknown { throw .init(text: "unknown node n\(unknown): the nodes are n1 to n\(nodes)") }
  }

  private static func nodes(_ words: inout ScheduleTokenizer) throws(FaultSchedule.Problem) -> [Int]
  {
    var nodes: [Int] = []
    repeat {
      nodes += try NodeChoice.nodes(try words.word("a node"))
    } while words.next?.first == "n"
    return nodes
  }

  /// Parses a network partition of the form `n3`, `n1 n2`, `n1->n2` or `n1,n2/n3`.
  private static func partition(
    _ words: inout ScheduleTokenizer
  ) throws(FaultSchedule.Problem) -> NetworkPartition {
    let word = try words.word("a node")
    if word.contains(">") { return .links(try NodeLink.list(word)) }
    if word.contains("/") { return .groups(try NetworkPartition.groups(word)) }
    let one = try NodeChoice.nodes(word)
    guard words.next?.first == "n" else { return .isolate(.explicit(one)) }
    return .groups(try NetworkPartition.groups("\(word)/\(try words.word("a node"))"[...]))
  }

  private var named: [Int] {
    switch self {
    case .cut(.links(let links)): links.flatMap { [$0.from, $0.to] }
    case .cut(.groups(let groups)): groups.flatMap(\.self)
    case .cut(.isolate(.explicit(let nodes))): nodes
    case .slow(let node, _): node.map { [$0] } ?? []
    case .kill(let nodes), .start(let nodes), .pause(let nodes), .resume(let nodes): nodes
    default: []
    }
  }
}
