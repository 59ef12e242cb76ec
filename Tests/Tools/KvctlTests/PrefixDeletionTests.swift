import KVAccess
import KVBase
import KVClient
import KVCommand
import KVCommandLine
import KVFrontEnd
import KVHTTP
import KVHTTPAPI
import KVLoop
import KVWire
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// A restore replaces the keyspace of `server` after the first of two keys has been deleted.
@Suite(.ownProcess) final class PrefixDeletionTests: Sendable {
  private let server: LoopbackServer

  private var remainingKeys: Int? {
    get async { await server.loop.result { [server] in server.data.count } }
  }

  init() async throws {
    server = try await LoopbackServer.start()
    _ = await server.loop.result { [server] in
      for key: Bytes in ["k1", "k2"] { server.data[key] = Record(version: LogIndex(1), value: "v") }
    }
    server.shared.withLock { [server] in
      $0.failure = { [unowned server] request in
        guard case .mutate(let command, _) = request.body else { return nil }
        // The page is then repeated key by key.
        if case .transaction = command.body {
          return Failure(.invalidArgument, .malformed, notStarted: true, "no")
        }
        guard server.data.count < 2, command.target?.keyspace == .default else { return nil }
        return Failure(.notFound, .unknownKeyspace, notStarted: true, "dropped")
      }
      $0.adjustMap = { [unowned server] map in
        guard server.data.count < 2 else { return }
        map.epoch = Epoch(9)
        map.keyspaces = [KeyspaceDescriptor(id: KeyspaceID(9), name: "default", mode: .cp)]
        map.dropped.insert(.default)
      }
    }
  }

  deinit { server.stop() }

  @Test func kvctlDeletesNothingInTheSuccessor() async {
    #expect(await Kvctl.run(["del", "--prefix", "k", "--endpoints", server.endpoint]) != .ok)
    #expect(await remainingKeys == 1)
  }

  @Test func kvctlRetriesARefusedDeleteWithFewerKeysInFlight() async throws {
    let busy = try await LoopbackServer.start()
    defer { busy.stop() }
    _ = await busy.loop.result {
      for key in 0..<5000 { busy.data[Bytes("k\(key)")] = Record(version: LogIndex(1), value: "v") }
    }
    let refusals = Locked(0)
    busy.shared.withLock {
      // Both the page with this key and its own delete are refused once.
      $0.failure = { request in
        guard case .mutate(let command, _) = request.body else { return nil }
        let keys: [Bytes] =
          switch command.body {
          case .transaction(let page): page.footprint.keys
          case .mutate(_, let key, _): [key]
          default: []
          }
        guard keys.contains("k999") else { return nil }
        let number = refusals.withLock { (count: inout Int) -> Int in
          count += 1
          return count
        }
        return number <= 2 ? Failure(.invalidArgument, .malformed, notStarted: true, "no") : nil
      }
    }
    let words = ["del", "--prefix", "k", "--endpoints", busy.endpoint, "--timeout", "1m"]
    #expect(await Kvctl.run(words) == .ok)
    #expect(await busy.loop.result { busy.data.count } == 0)
    #expect(refusals.withLock { $0 } == 3 && busy.shared.withLock { $0.requests } < 500)
  }

  @Test func theHTTPAPIDeletesNothingInTheSuccessor() async {
    let frontEnd = FrontEnd(
      FrontEnd.Node(endpoints: [server.endpoint], policy: { AccessPolicy(AccessTable(), .off) }))
    defer { frontEnd.closeClients() }
    let request = HTTPRequest(
      method: "DELETE", path: "/v1/kv/default", query: "prefix=k", isEncrypted: false,
      isLoopback: true, remote: "test")
    let admission = HTTPAPI(frontEnd: frontEnd).admit(request, on: server.loop)
    guard case .accept(_, _, _, _, let handler) = admission else {
      Issue.record("the request was refused")
      return
    }
    #expect(await handler([]).status == 404)
    #expect(await remainingKeys == 1)
  }
}

@Suite struct DeletionWindowTests {
  @Test(arguments: [(0, 0, 4000), (0, 4, 256), (0, 60, 64), (128 << 20, 1, 128)])
  func slowOrLargePagesGetFewerKeysInFlight(bytes: Int, seconds: Int, expected: Int) {
    let window: Int = PrefixDeletion.window(
      afterKeys: 1024, bytes: bytes, in: .seconds(seconds), timeout: .seconds(5))
    #expect(window == expected)
  }
}

@Suite struct DeletionMessageTests {
  @Test func anUnknownOutcomeIsNotReportedAsAFailedDelete() {
    let timeout = KVError(.unknown, .deadlineExceeded, "timed out; read the keys first")
    let message = PrefixDeletion.naming(["b", "a", "c"], in: timeout).message
    #expect(message == "'a' and 2 other keys may still exist: timed out")
  }
}
