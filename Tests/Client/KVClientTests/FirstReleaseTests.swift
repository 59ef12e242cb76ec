import KVClient
import TestSupport
import Testing

@testable import Loopback

/// A protocol that a program declares to replace the client in its own tests.
private protocol Store {
  func get(_ key: String, consistency: Consistency, options: Options) async throws -> Value?
  func find(_ key: String, consistency: Consistency, options: Options) async throws -> Client.Found
  func multiGet(_ keys: [String], consistency: Consistency, options: Options) async throws
    -> [Value?]
  func put(_ key: String, _ value: String, if: Condition, options: Options) async throws
    -> Client.Written
  func delete(_ key: String, if: Condition, options: Options) async throws -> Bool
  func add(_ key: String, _ delta: Int64, within: ClosedRange<Int64>, options: Options) async throws
    -> Int64
  func scan(
    _ range: ScanRange, descending: Bool, keysOnly: Bool, pageSize: Int, consistency: Consistency,
    options: Options
  ) -> Scan
}

extension Client: Store {}

/// Uses the public API as a program for release e36daf3 does. A missing or ambiguous declaration is
/// a compile error.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct FirstReleaseTests {
  @Test func addReturnsTheValueAndDeleteReturnsWhetherTheKeyExisted() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let first: Int64 = try await client.add("n")
    #expect(first == 1)
    #expect(try await client.add("n", 4, within: 0...9, options: Options()) == 5)
    let next = try await client.add("n") + 1
    #expect(next == 7)
    var existed: [Bool] = []
    existed.append(try await client.delete("n", if: .present))
    if try await !client.delete("n") { existed.append(false) }
    #expect(existed == [true, false])
    await client.close()
  }

  @Test func theClientConformsToAProtocolWithItsSignatures() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let store: any Store = client
    let makeOptions = Options.init(keyspace:timeout:)
    let options = makeOptions("default", .seconds(30))
    #expect(options.keyspace == "default" && options.timeout == .seconds(30))
    let written = try await store.put("a", "1", if: .absent, options: options)
    let level = Consistency.session(after: written.receipt)
    #expect(try await store.get("a", consistency: level, options: options)?.text == "1")
    let found = try await store.find("a", consistency: .stale(), options: options)
    #expect(found.value?.version == written.version)
    #expect(try await store.add("a", 2, within: 0...9, options: options) == 3)
    let values = try await store.multiGet(["a", "b"], consistency: .quorum, options: options)
    #expect(values.map { $0?.text } == ["3", nil])
    var keys: [String?] = []
    let scan = store.scan(
      .all, descending: false, keysOnly: false, pageSize: 8, consistency: .linearizable,
      options: options)
    for try await entry in scan { keys.append(entry.keyText) }
    #expect(keys == ["a"])
    #expect(try await store.delete("a", if: .always, options: options))
    await client.close()
  }

  @Test func aModeHasARawValue() {
    func parse<T: RawRepresentable<String>>(_ text: String) -> T? { T(rawValue: text) }
    let modes: [KeyspaceMode] = [.cp, .ap]
    #expect(modes.map(\.rawValue) == ["cp", "ap"])
    #expect(KeyspaceMode.ap.rawValue == "ap")
    #expect(KeyspaceMode(rawValue: "cp") == .cp && KeyspaceMode(rawValue: "ap") == .ap)
    #expect(KeyspaceMode(rawValue: "AP") == nil)
    #expect(parse("ap") == modes[1])
    for mode in modes {
      switch mode {
      case .cp: #expect(mode != .ap)
      case .ap: #expect(mode == .ap)
      }
    }
  }
}
