import Glibc
import KVBase
import KVLoop
import KVWire
import TestSupport
import Testing

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct ConnectTests {
  private func failureKind(_ loop: EventLoop, _ target: HostPort, _ timeout: TimeAmount) async
    -> LoopError.Kind?
  {
    let client = await TestClient.start(loop, target, timeout: timeout)
    guard case .failed(let error)? = await client.closeReason() else { return nil }
    #expect("\(error)".contains("\(target)"))
    return error.kind
  }

  @Test func aRefusedConnectionIsReported() async throws {
    try await withLoop { loop in
      // Use a port that was free a moment ago.
      let worker = EchoWorker(loop)
      let target = try await worker.listen()
      let port = try LoopbackSocket(backlog: 0)
      port.close()
      #expect(await failureKind(loop, port.address, .seconds(10)) == .refused)
      // The loop keeps serving.
      _ = try await TestClient.open(loop, target)
    }
  }

  @Test func aConnectionAttemptTimesOut() async throws {
    try await withLoop { loop in
      // The kernel ignores further attempts while the listener's queue of one is full.
      let listener = try LoopbackSocket(backlog: 0)
      defer { listener.close() }
      var fillers: [TestClient] = []
      for _ in 0..<3 { fillers.append(await TestClient.start(loop, listener.address)) }
      try await Task.sleep(for: .milliseconds(100))
      let start = SystemClock.instant()
      #expect(await failureKind(loop, listener.address, .milliseconds(300)) == .timedOut)
      let elapsed = SystemClock.instant() - start
      #expect(elapsed >= .milliseconds(290) && elapsed < .seconds(5))
      _ = fillers
    }
  }

  @Test func aResetIsReported() async throws {
    try await withLoop { loop in
      let worker = EchoWorker(loop)
      let client = try await TestClient.open(loop, try await worker.listen())
      #expect(await eventually { await worker.connections.count == 1 })
      // Closing a socket with unread bytes resets the connection.
      let connection = await worker.connections[0]
      await loop.on { connection.pauseReading() }
      await client.write("unread")
      try await Task.sleep(for: .milliseconds(50))
      await worker.closeAll()
      guard case .failed(let error)? = await client.closeReason() else {
        throw TestFailure("not failed")
      }
      #expect(error.kind == .reset)
    }
  }

  /// `localhost` may resolve to `::1` first, on which nothing listens.
  @Test func aNameIsResolvedAndEachAddressIsTried() async throws {
    try await withLoop { loop in
      let worker = EchoWorker(loop)
      let port = try await worker.listen().port
      let client = try await TestClient.open(loop, HostPort(host: "localhost", port: port))
      await client.send([Frame(type: .ping, stream: 1, payload: Bytes())])
      #expect(try await client.nextFrame().stream == 1)
      let remote = await loop.on { client.connection.remoteAddress }
      #expect(remote == "127.0.0.1:\(port)")
    }
  }

  @Test func aNameWithoutAnAddressFails() async throws {
    try await withLoop { loop in
      let kind = await failureKind(
        loop, HostPort(host: "no-such-host.invalid", port: 1), .seconds(20))
      #expect(kind == .nameNotFound || kind == .timedOut)
    }
  }

  @Test func anAttemptCanBeCancelled() async throws {
    try await withLoop { loop in
      for host in ["127.0.0.1", "localhost", "no-such-host.invalid"] {
        let recorder = EventRecorder()
        let client = await loop.on {
          let connection = Connection.connect(
            loop: loop, to: HostPort(host: host, port: 9), handler: recorder)
          connection.close()
          connection.close()
          return TestClient(connection: connection, recorder: recorder)
        }
        guard case .closed(.requested)? = await client.next() else {
          throw TestFailure("\(host): another end than asked for")
        }
        #expect(await client.next() == nil)
      }
    }
  }

  @Test func aPortInUseIsAnError() async throws {
    try await withLoop { loop in
      let first = EchoWorker(loop)
      let target = try await first.listen()
      let error = await loop.on {
        do throws(LoopError) {
          _ = try Listener(loop: loop, on: target, connectionLimit: 1024, handler: first)
          return nil as LoopError?
        } catch { return error }
      }
      #expect(error?.kind == .addressInUse)
      #expect(error.map { "\($0)" } == "can't listen on \(target): address already in use")
      await #expect(throws: LoopError.self) {
        try await loop.on {
          _ = try Listener(
            loop: loop, on: HostPort(host: "not-numeric", port: 0), connectionLimit: 1024,
            handler: first)
        }
      }
    }
  }

  @Test(arguments: [
    ("127.0.0.1:7401", "127.0.0.1", 7401), ("[::1]:80", "::1", 80), ("node-1:0", "node-1", 0),
  ])
  func validAddressesAreParsed(text: String, host: String, port: UInt16) {
    let parsed = HostPort(parsing: text)
    #expect(parsed == HostPort(host: host, port: port))
    #expect(parsed?.description == text)
  }

  @Test(arguments: ["", "host", ":80", "host:", "host:65536", "host:-1", "::1:80", "[]:1", "a:b"])
  func invalidAddressesAreRefused(text: String) { #expect(HostPort(parsing: text) == nil) }
}

extension LoopbackSocket {
  var address: HostPort { HostPort(host: "127.0.0.1", port: port) }
}
