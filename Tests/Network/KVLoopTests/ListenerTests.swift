import Glibc
import KVBase
import KVLoop
import KVWire
import TestSupport
import Testing

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct ListenerTests {
  @Test func connectionsBeyondTheLimitAreRefusedAndOthersAreServed() async throws {
    try await withLoop { loop in
      let worker = EchoWorker(loop)
      let target = try await worker.listen(limit: 4)
      var served: [TestClient] = []
      for stream in 0..<4 as Range<UInt32> {
        let client = try await TestClient.open(loop, target)
        await client.send([Frame(type: .ping, stream: stream, payload: Bytes())])
        #expect(try await client.nextFrame().stream == stream)
        served.append(client)
      }
      var beyond: [TestClient] = []
      for _ in 0..<5 { beyond.append(try await TestClient.open(loop, target)) }
      for client in beyond { #expect(await client.closeReason() == .endOfStream) }
      #expect(await worker.refusedCount() == 5)
      #expect(await worker.refusals.first?.kind == .tooManyFiles)
      // The earlier connections are still served.
      for client in served {
        await client.send([Frame(type: .ping, stream: 9, payload: Bytes())])
        #expect(try await client.nextFrame().stream == 9)
      }
      // New connections are served once there is room again.
      await worker.close(first: 2)
      #expect(await eventually { await worker.connections.count == 2 })
      let late = try await TestClient.open(loop, target)
      await late.send([Frame(type: .ping, stream: 7, payload: Bytes())])
      #expect(try await late.nextFrame().stream == 7)
    }
  }

  @Test func theHandlerMayMakeRoomForOneMore() async throws {
    try await withLoop { loop in
      let worker = EchoWorker(loop)
      await worker.makeRoom()
      let target = try await worker.listen(limit: 2)
      var clients: [TestClient] = []
      for stream in 0..<5 as Range<UInt32> {
        let client = try await TestClient.open(loop, target)
        await client.send([Frame(type: .ping, stream: stream, payload: Bytes())])
        #expect(try await client.nextFrame().stream == stream)
        clients.append(client)
      }
      // The oldest connections were closed to make room, and the newest are served.
      for client in clients.prefix(3) { #expect(await client.closeReason() == .endOfStream) }
      for client in clients.suffix(2) {
        await client.send([Frame(type: .ping, stream: 9, payload: Bytes())])
        #expect(try await client.nextFrame().stream == 9)
      }
      #expect(await worker.refusedCount() == 0)
      #expect(await worker.connections.count == 2)
    }
  }

  @Test func refusalsAreRateLimited() async throws {
    try await withLoop { loop in
      let worker = EchoWorker(loop)
      let target = try await worker.listen(limit: 0)
      let start = SystemClock.instant()
      var clients: [TestClient] = []
      for _ in 0..<20 { clients.append(await TestClient.start(loop, target)) }
      for client in clients { #expect(await client.closeReason() == .endOfStream) }
      let pause = TimeAmount.milliseconds(LoopLimits.refusalPauseMilliseconds)
      #expect(SystemClock.instant() - start >= pause * 18)
    }
  }

  @Test func aClosedListenerRefuses() async throws {
    try await withLoop { loop in
      let worker = EchoWorker(loop)
      let (listener, target) = try await loop.on {
        let listener = try Listener(
          loop: loop, on: HostPort(host: "localhost", port: 0), connectionLimit: 1024,
          handler: worker)
        return (listener, HostPort(host: "127.0.0.1", port: listener.port))
      }
      let client = try await TestClient.open(loop, target)
      await loop.on { listener.close() }
      let refused = await TestClient.start(loop, target)
      guard case .failed(let error)? = await refused.closeReason() else {
        throw TestFailure("not refused")
      }
      #expect(error.kind == .refused)
      // Accepted connections stay open.
      await client.send([Frame(type: .ping, stream: 9, payload: Bytes())])
      #expect(try await client.nextFrame().stream == 9)
    }
  }

  /// If descriptors run out, new connections are closed and existing ones are still served. The
  /// test needs its own process, because the limit applies to the whole process.
  @Test func runningOutOfDescriptorsAffectsOnlyNewConnections() async {
    await #expect(processExitsWith: .success) {
      try await withLoop { loop in
        let worker = EchoWorker(loop)
        let target = try await worker.listen()
        let first = try await TestClient.open(loop, target)
        // Let the runtime's timers allocate their descriptors now, because they trap if none is
        // available.
        try await Task.sleep(for: .milliseconds(1))
        // Allow seven more descriptors. An accepted connection takes two, one at each end. The
        // numbers may not be consecutive, because the runtime's threads briefly open files.
        let free = (0..<7).map { _ in dup(0) }
        for descriptor in free { close(descriptor) }
        var limit = rlimit()
        unsafe getrlimit(__rlimit_resource_t(7), &limit)
        limit.rlim_cur = rlim_t(free.reduce(0, max)) + 1
        unsafe setrlimit(__rlimit_resource_t(7), &limit)
        var ended = 0
        var others: [TestClient] = []
        for _ in 0..<20 {
          // Either the client got no descriptor, or the server refused the connection.
          guard let client = try? await TestClient.open(loop, target) else {
            ended += 1
            continue
          }
          await client.send([Frame(type: .ping, stream: 0, payload: Bytes())])
          let isServed = (try? await client.nextFrame()) != nil
          if isServed { others.append(client) } else { ended += 1 }
        }
        precondition(ended > 0, "20 connections with 7 descriptors")
        for stream in 1...100 as ClosedRange<UInt32> {
          await first.send([Frame(type: .ping, stream: stream, payload: Bytes())])
          let answer = try await first.nextFrame()
          precondition(answer.stream == stream, "\(answer)")
        }
        for client in others { await client.close() }
        // New connections succeed once descriptors are available again.
        let isServed = await eventually {
          guard let late = try? await TestClient.open(loop, target) else { return false }
          await late.send([Frame(type: .ping, stream: 1, payload: Bytes())])
          return (try? await late.nextFrame()) != nil
        }
        precondition(isServed, "no new connection is served")
      }
    }
  }
}
