package import KVBase
package import KVRESP

/// Runs Lua scripts. Its functions block, and several threads may call them at once.
package protocol ScriptEngine: Sendable {
  /// Runs a script's command, with a reply for RESP3 or RESP2. `nil` abandons the script.
  typealias Call = (_ arguments: [Bytes], _ isRESP3: Bool) -> RESPValue?

  /// The SHA-1 digest in lower-case hexadecimal.
  func digest(of bytes: Bytes) -> Bytes
  /// Also returns the script's CPU time, which includes its helper functions but not its commands.
  func run(_ request: ScriptRequest, call: Call) -> (ScriptOutcome, microseconds: Int)
}

package struct ScriptRequest {
  /// Lua source without a shebang.
  package let source: Bytes
  /// The scripts of different users must not be able to affect each other.
  package let user: String
  /// `nil` if the script is only compiled.
  package let inputs: (keys: [Bytes], arguments: [Bytes])?
  /// Seeds `math.random`.
  package let seed: UInt32
  /// The client's protocol.
  package let isRESP3: Bool
  /// The part of the time limit that the earlier scripts of a transaction have used.
  package let spentMicroseconds: Int
}

package enum ScriptOutcome {
  /// The script has returned a value or raised an error. Its writes remain.
  case reply(RESPValue)
  case invalidSource(message: String)
  /// The script did not run to its end, so its writes must be rolled back.
  case stopped(reason: String)
}
