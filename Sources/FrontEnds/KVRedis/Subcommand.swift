internal import KVBase
internal import KVRESP
internal import KVRedisCommands

/// A request such as `CLIENT SETNAME worker`, which has at least two arguments.
struct Subcommand {
  private let parent: String
  private let typedName: Bytes
  let operands: [Bytes]

  init(_ arguments: [Bytes]) {
    parent = arguments[0].keyword
    typedName = arguments[1]
    operands = Array(arguments.dropFirst(2))
  }

  /// In lower case.
  var name: String { typedName.keyword }

  func require(_ operandCount: some RangeExpression<Int>) throws(CommandError) {
    guard operandCount.contains(operands.count) else { throw .arity("\(parent)|\(name)") }
  }

  /// Answers `HELP` with the `supported` subcommands, and refuses any other subcommand.
  func help(_ supported: [String]) throws(CommandError) -> RESPValue {
    guard name == "help" else {
      throw CommandError(
        "ERR unknown subcommand '\(typedName.excerpt())'. Try \(parent.uppercased()) HELP.")
    }
    let title = "kvstore supports these subcommands of \(parent.uppercased()):"
    return .array(([title] + supported + ["HELP"]).map(RESPValue.simple))
  }
}
