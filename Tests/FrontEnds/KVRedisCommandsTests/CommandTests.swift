import KVBase
import KVCommand
import KVRESP
import KVRedisCommands
import Testing

/// Unless a test concerns a documented difference, its replies are those of Valkey 9.1.
@Suite struct CommandTests {
  private struct Store {
    var view = KeyView(wallMilliseconds: 1_000_000)

    mutating func run(_ arguments: [Bytes]) -> String {
      do {
        let spec = try CommandTable.resolve(arguments)
        guard spec.kind == .data else {
          return "\(try DatabaseCommand(spec.name, arguments: arguments))"
        }
        let command = try DataCommand(
          spec.name, arguments: arguments, database: 0, wallMilliseconds: 1_000_000)
        return Self.text(view.evaluate(command))
      } catch {
        return error.message
      }
    }

    /// Each line is a command, optionally followed by ` -> ` and its reply. `''` is empty.
    mutating func play(_ transcript: String) {
      for line in transcript.split(separator: "\n") {
        let parts = line.split(separator: " -> ")
        let reply = run(parts[0].split(separator: " ").map { Bytes($0 == "''" ? "" : String($0)) })
        if parts.count > 1 { #expect(reply == parts[1], "\(line)") }
      }
    }

    private static func text(_ reply: RESPValue) -> String {
      switch reply {
      case .simple(let text), .error(let text): text
      case .integer(let number): "\(number)"
      case .bulk(let bytes): "\(bytes)"
      case .array(let items): items.map(text).joined(separator: " ")
      default: "\(reply)"
      }
    }
  }

  private func play(_ transcript: String) {
    var store = Store()
    store.play(transcript)
  }

  @Test func setChecksItsOptionsBeforeItsCondition() {
    play(
      """
      SET k v xx -> null
      set k v NX nx -> OK
      set k w nx get -> "v"
      set k w ifeq x -> null
      set k w ifeq v get -> "v"
      set k v ifeq w ifeq w -> ERR syntax error
      set k v nx xx -> ERR syntax error
      set k v ex 1 px 2 -> ERR syntax error
      set k v ex -> ERR syntax error
      set k v ex a junk -> ERR syntax error
      set k v persist -> ERR syntax error
      set k v ex -1 nx -> ERR invalid expire time in 'set' command
      set k v px 9223372036854775807 -> ERR invalid expire time in 'set' command
      set k v ex a ex 20 -> OK
      set k x keepttl -> OK
      ttl k -> 20
      getset k y -> "x"
      ttl k -> -1
      set k z exat 1 get -> "y"
      exists k -> 0
      """)
  }

  @Test func commandsOnSeveralKeys() {
    play(
      """
      mset a 1 b -> ERR wrong number of arguments for 'mset' command
      msetnx a 1 a 2 -> 1
      msetnx b 1 a 3 -> 0
      msetex 2 a 4 b 5 xx -> 0
      msetex 2 a 4 -> ERR syntax error
      msetex 0 a 4 -> ERR invalid numkeys value or out of range
      mget a b -> "2" null
      msetex 1 b 5 nx px 1500 -> 1
      exists a a c -> 2
      rename c c -> ERR no such key
      rename a a -> OK
      renamenx b a -> 0
      rename b c -> OK
      copy c a -> 0
      copy c a db 0 replace -> 1
      pttl a -> 1500
      copy a a -> ERR source and destination objects are the same
      copy a b db 16 -> ERR DB index is out of range
      delifeq a 4 -> 0
      del a a b c -> 2
      """)
  }

  @Test func expiryConditionsAndRounding() {
    play(
      """
      expire k 1 -> 0
      ttl k -> -2
      set k v
      expire k 10 gt -> 0
      expire k 10 xx -> 0
      pexpire k 1499 lt -> 1
      ttl k -> 1
      pexpire k 1499 gt -> 0
      pexpire k 1499 lt -> 0
      expire k 5 nx -> 0
      pexpireat k 1001500 xx gt -> 1
      ttl k -> 2
      pexpiretime k -> 1001500
      expiretime k -> 1002
      expire k a junk -> ERR Unsupported option junk
      expire k 1 gt lt -> ERR GT and LT options at the same time are not compatible
      expire k -9223372036854775808 -> ERR invalid expire time in 'expire' command
      pexpire k -9223372036854775808 gt -> 0
      getex k persist -> "v"
      persist k -> 0
      expire k 0 -> 1
      type k -> none
      """)
  }

  @Test func rangesAndCounters() {
    play(
      """
      append k hello -> 5
      getrange k 0 -100 -> "h"
      getrange k -100 -200 -> ""
      getrange k -9223372036854775808 9223372036854775807 -> "hello"
      setrange k 4 p! -> 6
      setrange k 9223372036854775807 '' -> 6
      setrange k -1 a -> ERR offset is out of range
      getdel k -> "hellp!"
      setrange z 2 a -> 3
      get z -> 0x000061
      incr z -> ERR value is not an integer or out of range
      incrby n +1 -> ERR value is not an integer or out of range
      decrby n -9223372036854775808 -> ERR decrement would overflow
      incrby n -9223372036854775808 -> -9223372036854775808
      decr n -> ERR increment or decrement would overflow
      """)
  }

  @Test func floatsHaveValkeysDigits() {
    play(
      """
      incrbyfloat f 0.1 -> "0.1"
      incrbyfloat f 0.2 -> "0.3"
      incrbyfloat f 1e3 -> "1000.29999999999999999"
      incrbyfloat g 1e30 -> "1000000000000000000024696061952"
      incrbyfloat h -1e-30 -> "0"
      incrbyfloat i 3.814697265625e-6 -> "0.00000381469726562"
      incrbyfloat j 0x10 -> "16"
      incrbyfloat j +.5 -> "16.5"
      incrbyfloat j 1e-4940 -> "16.5"
      incrbyfloat j 0e99999 -> "16.5"
      incrbyfloat j 1e-5000 -> ERR value is not a valid float
      incrbyfloat j 1e5000 -> ERR value is not a valid float
      incrbyfloat j 1e -> ERR value is not a valid float
      incrbyfloat j nan -> ERR value is not a valid float
      incrbyfloat j inf -> ERR increment would produce NaN or Infinity
      incrbyfloat k 1e4932
      incrbyfloat k 1e4932 -> ERR increment would produce NaN or Infinity
      """)
  }

  @Test func theStoresLimitsApply() {
    var store = Store()
    store.play(
      """
      get '' -> \(CommandError.keySize.message)
      mget a \(String(repeating: "k", count: 4097)) -> \(CommandError.keySize.message)
      setrange k 1048575 a -> 1048576
      append k a -> \(CommandError.valueSize.message)
      setrange k 9223372036854775807 a -> \(CommandError.valueSize.message)
      pexpireat k 9223372036854775807 -> 1
      pttl k -> \(TransactionLimits.timeToLive.upperBound)
      """)
    let large = Bytes([UInt8](repeating: 1, count: Limits.valueBytes + 1))
    #expect(store.run(["set", "k", large]) == CommandError.valueSize.message)
  }

  @Test func writesAreTheNetChangeOfEachKey() {
    var store = Store()
    for key in ["a", "b", "c", "d"] as [Bytes] {
      store.view.load(key, .init(value: "1", remainingMilliseconds: 500))
    }
    store.play("incr a\npexpire b 9\nincr b\ndel c\nincr c\npersist d\nset e 1\ndel e")
    #expect(
      store.view.writes == [
        .put("a", value: "2", lifetime: .keep),
        .put("b", value: "2", lifetime: .timeToLive(milliseconds: 9)),
        .put("c", value: "1", lifetime: .permanent), .put("d", value: "1", lifetime: .permanent),
        .delete("e"),
      ])
  }

  @Test func commandsWithoutEffectWriteNothing() {
    var store = Store()
    store.view.load("k", .init(value: "v"))
    store.play("persist k\ngetex k persist\nrename k k\nsetrange k 9 ''\nincr k\ndel x\nsetnx k w")
    #expect(store.view.writes.isEmpty)
  }

  @Test func errorsOfOtherCommands() {
    play(
      """
      get -> ERR wrong number of arguments for 'get' command
      FCALL f 0 -> ERR unsupported command 'fcall': kvstore has no functions; use EVAL
      scan -1 -> ERR invalid cursor
      scan 0 count 0 -> ERR syntax error
      scan 0 type junk -> ERR unknown type name 'junk'
      flushdb sync async -> ERR syntax error
      flushall ASYNC -> flushAll
      """)
    var store = Store()
    #expect(
      store.run(["x", "a\r\nb", Bytes(String(repeating: "c", count: 200)), "d"])
        == "ERR unknown command 'x', with args beginning with: 'a  b' "
        + "'\(String(repeating: "c", count: 121))' ")
  }

  @Test func everyCommandInTheTableHasAParserThatFindsItsKeys() throws {
    for spec in CommandTable.supported where [.data, .database].contains(spec.kind) {
      let arguments = [Bytes(spec.name)] + (1..<abs(spec.arity)).map { Bytes("\($0)") }
      guard spec.kind == .data else {
        _ = try DatabaseCommand(spec.name, arguments: arguments)
        continue
      }
      let command = try DataCommand(
        spec.name, arguments: arguments, database: 0, wallMilliseconds: 0)
      #expect(!command.isWrite || spec.flags.contains("write"))
      guard spec.keys.first > 0 else { continue }
      let last = spec.keys.last < 0 ? arguments.count - 1 : spec.keys.last
      let positions = stride(from: spec.keys.first, through: last, by: spec.keys.step)
      #expect(command.keys == positions.map { arguments[$0] })
    }
  }
}
