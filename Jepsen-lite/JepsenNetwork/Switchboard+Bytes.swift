internal import KVBase

// Forwards bytes between the two sockets of a connection.
extension Switchboard {
  func serve(_ connection: ProxyConnection, _ end: Socket, _ events: UInt32, now: UInt64) {
    guard end.isOpen else { return }
    switch connection.phase {
    case .identifying, .held:
      // Drop the connection if the opener closed it before the proxy connected to the target.
      if events & (Readiness.peerEnded | Readiness.failed) != 0 {
        return drop(connection, resets: false)
      }
      if let pipe = connection.forward { receive(connection, pipe, now: now) }
    case .connecting:
      if end === connection.upstream {
        connected(connection, now: now)
      } else if events & Readiness.failed != 0 {
        drop(connection, resets: true)
      }
    case .open:
      serveOpen(connection, end, events, now: now)
    }
  }

  private func connected(_ connection: ProxyConnection, now: UInt64) {
    guard Descriptor.error(of: connection.upstream.descriptor) == 0 else {
      return drop(connection, resets: true)
    }
    connection.phase = .open
    // First forward the bytes that arrived before the upstream connection was established.
    if let pipe = connection.forward { pump(connection, pipe, now: now) }
    if isLive(connection) { updatePolling(connection) }
  }

  func isLive(_ connection: ProxyConnection) -> Bool {
    connections[connection.id.slot] === connection
  }

  private func serveOpen(
    _ connection: ProxyConnection, _ end: Socket, _ events: UInt32, now: UInt64
  ) {
    guard let incoming = connection.pipe(from: end), let outgoing = connection.pipe(to: end) else {
      return
    }
    if events & Readiness.writable != 0 {
      end.isFull = false
      pump(connection, outgoing, now: now)
      guard isLive(connection) else { return }
    }
    if mustRead(connection, incoming) {
      if events & (Readiness.readable | Readiness.failed) != 0 {
        receive(connection, incoming, now: now)
      }
    } else if events & Readiness.failed != 0 {
      if Descriptor.error(of: end.descriptor) != 0 { return handleSocketFailure(connection, end) }
      // Both directions are shut down, but bytes are still buffered. Stop polling this socket until
      // they have been forwarded.
      stopPolling(end)
    }
  }

  private func mustRead(_ connection: ProxyConnection, _ pipe: Pipe) -> Bool {
    // If the receiving socket is closed, keep reading so that the bytes are discarded.
    !pipe.hasEnded && (pipe.room > 0 || (connection.phase == .open && !pipe.sink.isOpen))
  }

  /// Reads from the pipe's source socket once, and forwards as much as the link's fault rule
  /// allows.
  private func receive(_ connection: ProxyConnection, _ pipe: Pipe, now: UInt64) {
    let isSinkClosed = connection.phase == .open && !pipe.sink.isOpen
    let room = isSinkClosed ? scratch.count : min(scratch.count, pipe.room)
    guard room > 0 else { return updatePolling(connection) }
    // Move the buffer out of `scratch` while it is in use, so that nothing else can access it.
    var buffer: [UInt8] = []
    swap(&buffer, &scratch)
    defer { swap(&buffer, &scratch) }
    unsafe buffer.withUnsafeMutableBytes { bytes in
      let space = unsafe UnsafeMutableRawBufferPointer(rebasing: bytes[..<room])
      switch unsafe Descriptor.receive(pipe.source.descriptor, into: space) {
      case .wait: break
      case .failed: handleSocketFailure(connection, pipe.source)
      case .ended: ended(connection, pipe, now: now)
      case .moved(let count):
        if isSinkClosed {
          pipe.link.counters.blockedBytes += UInt64(count)
          break
        }
        let arrived = unsafe UnsafeMutableRawBufferPointer(rebasing: space[..<count])
        unsafe receive(connection, pipe, arrived, now: now)
      }
    }
  }

  private func receive(
    _ connection: ProxyConnection, _ pipe: Pipe, _ bytes: UnsafeMutableRawBufferPointer,
    now: UInt64
  ) {
    let isFirst = isFramed && pipe.shuffler.tracker.completed == 0
    let rule = pipe.link.rule
    if connection.phase == .open, pipe.link.isPlain, pipe.isIdle, !pipe.sink.isFull {
      if isFramed { unsafe pipe.shuffler.pass(UnsafeRawBufferPointer(bytes)) }
      return unsafe forward(connection, pipe, UnsafeRawBufferPointer(bytes), now: now)
    }
    var outgoing: [UInt8]
    if isFramed, rule.movesFrames || !pipe.shuffler.isEmpty {
      outgoing = unsafe pipe.shuffler.shuffle(
        UnsafeRawBufferPointer(bytes), pipe.link, now: now, &random)
    } else {
      if isFramed { unsafe pipe.shuffler.pass(UnsafeRawBufferPointer(bytes)) }
      outgoing = unsafe Array(bytes)
    }
    if !isFirst, !outgoing.isEmpty, rule.flipPerThousand > 0,
      random.chance(UInt64(rule.flipPerThousand), in: 1000)
    {
      outgoing[Int(random.below(UInt64(outgoing.count)))] ^= 1 << UInt8(random.below(8))
      pipe.link.counters.flippedBits += 1
    }
    pipe.append(outgoing, now: now, &random)
    pump(connection, pipe, now: now)
  }

  /// Sends bytes directly to the receiving socket, and buffers any that the socket does not accept.
  private func forward(
    _ connection: ProxyConnection, _ pipe: Pipe, _ bytes: UnsafeRawBufferPointer, now: UInt64
  ) {
    var sent = 0
    switch unsafe Descriptor.send(pipe.sink.descriptor, bytes) {
    case .failed:
      pipe.link.counters.blockedBytes += UInt64(bytes.count)
      return handleSendFailure(connection, pipe)
    case .moved(let count): sent = count
    case .wait, .ended: break
    }
    pipe.link.counters.forwardedBytes += UInt64(sent)
    guard sent < bytes.count else { return }
    pipe.sink.isFull = true
    pipe.append(unsafe Array(bytes[sent...]), now: now, &random)
    updatePolling(connection)
  }

  private func ended(_ connection: ProxyConnection, _ pipe: Pipe, now: UInt64) {
    pipe.hasEnded = true
    // Drop the connection if nothing is left to receive the buffered bytes. That is the case if the
    // receiving socket is closed, or if the link is cut and both sides have finished sending.
    let opposite = connection.pipe(to: pipe.source)
    if !pipe.sink.isOpen || (connection.isCut && opposite?.hasEnded == true) {
      return drop(connection, resets: false)
    }
    var remaining: [UInt8] = []
    pipe.shuffler.flush(into: &remaining)
    pipe.append(remaining, now: now, &random)
    pipe.append([], isEnd: true, now: now, &random)
    pump(connection, pipe, now: now)
  }

  /// Forwards buffered bytes, as far as the link's fault rule and the receiving socket allow.
  func pump(_ connection: ProxyConnection, _ pipe: Pipe, now: UInt64) {
    guard connection.phase == .open else { return }
    guard pipe.sink.isOpen, pipe.source.isOpen else { return propagateClose(connection, pipe) }
    if !pipe.shuffler.isEmpty { unshuffle(connection, pipe, now: now) }
    while let front = pipe.chunks.first, !pipe.link.rule.isCut, !pipe.sink.isFull {
      guard front.release <= now else {
        pipe.delayFront()
        schedule(connection, pipe, at: front.release)
        break
      }
      if front.isEnd {
        _ = pipe.chunks.popFirst()
        Descriptor.endSending(pipe.sink.descriptor)
        pipe.isFinished = true
        break
      }
      let allowed = pipe.link.bucket.allowance(of: front.left, now: now)
      guard allowed > 0 else {
        pipe.delayFront()
        schedule(connection, pipe, at: pipe.link.bucket.nextTime(for: front.left))
        break
      }
      guard sendFront(connection, pipe, front, allowed) else { return }
    }
    if connection.forward?.isFinished == true, connection.backward?.isFinished == true {
      return drop(connection, resets: false)
    }
    updatePolling(connection)
  }

  /// Sends up to `count` bytes of the first chunk.
  /// - Returns: False if the send failed, which may have ended the connection.
  private func sendFront(
    _ connection: ProxyConnection, _ pipe: Pipe, _ front: BufferedChunk, _ count: Int
  ) -> Bool {
    let answer = unsafe front.bytes.withUnsafeBytes { bytes in
      let part = unsafe UnsafeRawBufferPointer(rebasing: bytes[front.sent..<front.sent + count])
      return unsafe Descriptor.send(pipe.sink.descriptor, part)
    }
    switch answer {
    case .failed:
      handleSendFailure(connection, pipe)
      return false
    case .wait, .ended: pipe.sink.isFull = true
    case .moved(let sent):
      pipe.link.bucket.consume(sent)
      pipe.sent(sent)
      if sent < count { pipe.sink.isFull = true }
    }
    return true
  }

  /// Handles a failed send, which means that the receiver has closed its socket, gracefully or not.
  /// Data that the receiver sent earlier in the opposite direction is still forwarded before the
  /// connection is dropped.
  private func handleSendFailure(_ connection: ProxyConnection, _ pipe: Pipe) {
    pipe.discardAll()
    pipe.hasEnded = true
    pipe.isFinished = true
    pipe.sink.isFull = false
    if connection.pipe(from: pipe.sink)?.isFinished != false {
      drop(connection, resets: true)
    } else {
      updatePolling(connection)
    }
  }

  /// Queues for sending any frames that were held back for reordering, once their deadline has
  /// passed or the rule no longer applies.
  private func unshuffle(_ connection: ProxyConnection, _ pipe: Pipe, now: UInt64) {
    var out = pipe.shuffler.overdue(now: now)
    if !pipe.link.rule.movesFrames { pipe.shuffler.flush(into: &out) }
    pipe.append(out, now: now, &random)
    if let end = pipe.shuffler.reorderDeadline { schedule(connection, pipe, at: end) }
  }

  /// Handles a pipe with one closed socket. If the sending socket is closed, resets the connection.
  /// A reset cannot cross a cut link, so it is deferred until the link is restored.
  private func propagateClose(_ connection: ProxyConnection, _ pipe: Pipe) {
    if !pipe.source.isOpen, !pipe.link.rule.isCut {
      drop(connection, resets: true)
    } else {
      updatePolling(connection)
    }
  }

  /// Registers both sockets with the poller for the events that they currently need.
  func updatePolling(_ connection: ProxyConnection) {
    for end in [connection.opener, connection.upstream] where end.isOpen {
      setPolling(end, for: neededEvents(connection, end))
    }
  }

  private func neededEvents(_ connection: ProxyConnection, _ end: Socket) -> UInt32 {
    switch connection.phase {
    case .identifying: return Readiness.peerEnded
    case .held:
      let reads = connection.forward.map { mustRead(connection, $0) } ?? false
      return Readiness.peerEnded | (reads ? Readiness.readable : 0)
    case .connecting: return end === connection.upstream ? Readiness.writable : 0
    case .open:
      var events: UInt32 = 0
      if let pipe = connection.pipe(from: end), mustRead(connection, pipe) {
        events |= Readiness.readable
      }
      if end.isFull { events |= Readiness.writable }
      return events
    }
  }

  private func setPolling(_ end: Socket, for events: UInt32) {
    guard events != end.polledEvents else { return }
    if events == 0 { return stopPolling(end) }
    let isRegistered =
      end.polledEvents == 0
      ? poller.add(end.descriptor, end.token, events)
      : poller.change(end.descriptor, end.token, events)
    precondition(
      isRegistered, "epoll_ctl failed for descriptor \(end.descriptor), events \(events)")
    end.polledEvents = events
  }

  private func stopPolling(_ end: Socket) {
    guard end.polledEvents != 0 else { return }
    poller.remove(end.descriptor)
    end.polledEvents = 0
  }
}
