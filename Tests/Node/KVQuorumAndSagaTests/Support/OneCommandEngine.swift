import KVBase
import KVRESP
import KVRedisCommands

/// A script engine whose scripts are a single command, with commas between its arguments.
struct OneCommandEngine: ScriptEngine {
  func digest(of bytes: Bytes) -> Bytes { Bytes(TestConnection.hash(bytes)[0..<20].hexadecimal) }

  func run(_ request: ScriptRequest, call: Call) -> (ScriptOutcome, microseconds: Int) {
    guard request.inputs != nil else { return (.reply(.null), 0) }
    let reply = call(request.source.array.split(separator: 44).map { Bytes(Array($0)) }, false)
    // A script named `ping` stands for one that uses up its time.
    let microseconds = request.source == "ping" ? 1_000_000 : 0
    return (reply.map { .reply($0) } ?? .stopped(reason: "abandoned"), microseconds)
  }
}
