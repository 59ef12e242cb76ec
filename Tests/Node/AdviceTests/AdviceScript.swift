import Foundation
import RealCluster
import TestSupport
import Testing

/// A file in `Tests/Advice` that provokes messages on one real cluster and follows their advice.
/// Each line starts with a directive:
///
///     nodes N            the cluster is founded by the nodes 1 to N
///     start ID... FLAGS  starts nodes, and waits until they listen
///     stop ID...         stops nodes
///     $ COMMAND          prepares or checks something, and must succeed
///     ? COMMAND          provokes a message
///     > TEXT             is part of that message; `*` stands for a value, and `[ ]` marks advice
///     - TEXT             is not part of that message
///     ! COMMAND          follows the advice, which it gets as $1, $2 and so on, and must succeed
///
/// The commands share a scratch folder, and first read the file `env` in it.
struct AdviceScript {
  static let folder = "Tests/Advice"

  /// `again ARGUMENT...` repeats the provoking command with more arguments. `eventually COMMAND...`
  /// repeats a command until it succeeds. `serves COMMAND...` runs a node until it listens.
  private static let prelude = #"""
    set -eo pipefail
    [ ! -e env ] || . ./env
    again() { KVCTL_TIMEOUT=1m eval "$PROVOKING $*"; }
    eventually() {
      local end=$((SECONDS + 100))
      until "$@"; do [ $SECONDS -lt $end ] || return; sleep 0.1; done
    }
    serves() {
      # The threads that run tests block signals, and their child processes inherit that.
      rm -f served; env --default-signal timeout 100 "$@" >served 2>&1 &
      until grep -qs 'listening on' served; do kill -0 $! || { cat served; return 1; }; sleep 0.02
      done
      kill $!; wait $!
    }

    """#

  private let name: String
  private let lines: [(number: Int, directive: Substring, text: String)]

  init(_ name: String) throws {
    self.name = name
    lines = try Repository.text(of: "\(Self.folder)/\(name)")
      .split(separator: "\n", omittingEmptySubsequences: false).enumerated()
      .filter { !$1.isEmpty && !$1.hasPrefix("#") }
      .map { ($0 + 1, $1.prefix { $0 != " " }, String($1.drop { $0 != " " }.dropFirst())) }
  }

  static func names() throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: Repository.url(of: folder).path)
      .filter { $0.hasSuffix(".advice") }.sorted()
  }

  /// The texts whose advice the next line follows, without their brackets.
  var followedTexts: [String] {
    zip(lines, lines.dropFirst())
      .filter { $0.directive == ">" && $1.directive == "!" && $1.text.contains(/\$\{?1/) }
      .map { $0.0.text.filter { $0 != "[" && $0 != "]" } }
  }

  func run() throws {
    // The last node is free for a script that lets a node join.
    let nodes = try RealNodes(1...4)
    nodes.prelude = "cd '\(nodes.folder)'"
    var founders = 1...1
    var provoking = ""
    var message = ""
    var advice = [String]()
    func shell(_ command: String) throws -> (code: Int32, text: String) {
      let environment = [
        "KVCTL_ENDPOINTS": founders.map(nodes.address).joined(separator: ","),
        "KVCTL_TIMEOUT": "1m", "FREE_ADDRESS": nodes.address(4), "PROVOKING": provoking,
        "EXAMPLES": Repository.url(of: "examples").path,
      ]
      let arguments = ["-c", Self.prelude + command, "bash"] + advice
      return try TestProgram.bash(arguments, environment: environment, in: nodes.folder).run()
    }
    for (number, directive, text) in lines {
      let place = "\(name):\(number): \(text)"
      let words = text.split(separator: " ").map(String.init)
      let ids = words.prefix { Int($0) != nil }.compactMap { Int($0) }
      switch directive {
      case "nodes": founders = 1...(ids.first ?? 1)
      case "start":
        nodes.extraFlags = Array(words.dropFirst(ids.count))
        for id in ids { try nodes.start(id, of: founders) }
      case "stop": for id in ids { try nodes.stop(id) }
      case "?":
        message = Self.singleSpaced(try shell(text).text)
        provoking = text
      case ">":
        let match = try Self.pattern(text).firstMatch(in: message)
        #expect(match != nil, "\(place)\nis not in: \(message)")
        advice = match?.output.dropFirst().map { String($0.substring ?? "") } ?? []
      case "-": #expect(!message.contains(text), "\(place)\nis in: \(message)")
      case "$", "!":
        let (code, output) = try shell(text)
        #expect(code == 0, "\(place)\nwith \(advice) printed: \(output)")
      default: Issue.record("unknown directive in \(place)")
      }
    }
  }

  /// Undoes the wrapping and the alignment of a message.
  static func singleSpaced(_ text: String) -> String {
    text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
  }

  private static func pattern(_ text: String) throws -> Regex<AnyRegexOutput> {
    let parts = text.map { character -> String in
      switch character {
      case "[": "("
      case "]": ")"
      case "*": "[^']+?"
      default: #"\^$.|?+(){}"#.contains(character) ? "\\\(character)" : "\(character)"
      }
    }
    // A value at the end of the text extends to the end of its word.
    return try Regex(parts.joined() + #"(?=[',;:.)]*(?: |$))"#)
  }
}
