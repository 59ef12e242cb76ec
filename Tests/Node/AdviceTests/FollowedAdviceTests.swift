import TestSupport
import Testing

/// Follows the commands and flags that messages recommend, in the situations that produce them.
@Suite(.ownProcess) struct FollowedAdviceTests {
  @Test(arguments: Effort.sample(2, of: try AdviceScript.names()))
  func theAdviceWorks(_ script: String) throws {
    try AdviceScript(script).run()
  }

  /// Each line of `not-followed.txt` has a number, a path below `Sources` and a reason. The number
  /// counts the messages with that path, or below it, that no script follows.
  @Test func everyMessageWithAdviceIsFollowedOrListed() throws {
    let followed = try AdviceScript.names().flatMap { try AdviceScript($0).followedTexts }
    var messages = try AdviceMessages.all()
    // A case accounts for one message, even if several contain its text. Longer texts choose first.
    for text in followed.sorted(by: { $0.count > $1.count }) {
      if let at = messages.firstIndex(where: { $0.text.contains(text) }) { messages.remove(at: at) }
    }
    let list = try Repository.text(of: AdviceScript.folder + "/not-followed.txt")
    for line in list.split(separator: "\n") where !line.hasPrefix("#") {
      let fields = line.split(separator: " ", maxSplits: 2)
      try #require(fields.count == 3, "expected a number, a path and a reason: \(line)")
      let listed = messages.filter { $0.path.hasPrefix(fields[1]) }
      let count = listed.count
      #expect(Int(fields[0]) == count, "\(fields[1]) has these:\n\(Self.lines(listed))")
      messages.removeAll { $0.path.hasPrefix(fields[1]) }
    }
    let unlisted = messages.count
    #expect(unlisted == 0, "follow these in \(AdviceScript.folder):\n\(Self.lines(messages))")
  }

  private static func lines(_ messages: [AdviceMessages.Message]) -> String {
    messages.map { "\($0.path): \($0.text)" }.joined(separator: "\n")
  }
}
