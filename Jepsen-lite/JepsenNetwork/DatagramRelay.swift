internal import KVBase

/// Forwards UDP datagrams, applying the fault rule of each link.
///
/// Each proxy port serves one direction, so a node sends its reply to the port of the reverse link.
/// Unlike TCP bytes, a datagram is dropped if the link is cut or over its bandwidth limit. Jitter
/// may reorder datagrams.
struct DatagramRelay {
  private struct Port {
    let descriptor: Int32
    let link: Link
    let target: UInt16
  }

  private struct Delayed {
    let due: UInt64
    let port: Port
    let bytes: [UInt8]
  }

  private var ports: [Port] = []
  /// Sorted by due time, earliest first.
  private var delayed: [Delayed] = []
  private var random: SeededRandom
  private var buffer = [UInt8](repeating: 0, count: NetworkLimits.datagramBytes)

  init(seed: UInt64) { random = SeededRandom(seed: seed) }

  /// Takes ownership of a bound UDP socket. Returns its index, for use with `receive(at:now:_:)`.
  mutating func add(_ descriptor: Int32, _ link: Link, target: UInt16) -> Int {
    ports.append(Port(descriptor: descriptor, link: link, target: target))
    return ports.count - 1
  }

  /// Reads a batch of datagrams from the socket with index `slot`, and sets an alarm for each one
  /// that is delayed.
  mutating func receive(at slot: Int, now: UInt64, _ alarms: inout AlarmQueue) {
    let port = ports[slot]
    for _ in 0..<NetworkLimits.readyPerIteration {
      let transfer = unsafe buffer.withUnsafeMutableBytes {
        unsafe Descriptor.receive(port.descriptor, into: $0)
      }
      guard case .moved(let count) = transfer else { return }
      admit(Array(buffer[..<count]), port, now: now, &alarms)
    }
  }

  mutating func forwardDue(now: UInt64) {
    while let first = delayed.first, first.due <= now {
      delayed.removeFirst()
      forward(first.bytes, first.port)
    }
  }

  mutating func close() {
    for port in ports { Descriptor.close(port.descriptor) }
    ports = []
    delayed = []
  }

  private mutating func admit(
    _ received: [UInt8], _ port: Port, now: UInt64, _ alarms: inout AlarmQueue
  ) {
    var bytes = received
    let link = port.link
    guard !link.rule.isCut, link.bucket.allowance(of: bytes.count, now: now) == bytes.count else {
      link.counters.droppedDatagrams += 1
      return
    }
    link.bucket.consume(bytes.count)
    if chance(link.rule.flipPerThousand) {
      bytes[Int(random.below(UInt64(bytes.count)))] ^= 1 << UInt8(random.below(8))
    }
    for _ in 0..<(chance(link.rule.duplicatePerThousand) ? 2 : 1) {
      var due = link.release(of: now, after: 0, &random)
      if chance(link.rule.reorderPerThousand) { due += NetworkLimits.reorderTimeoutNanoseconds }
      if due == now {
        forward(bytes, port)
      } else if delayed.count < NetworkLimits.delayedDatagrams {
        let at = delayed.lastIndex { $0.due <= due }.map { $0 + 1 } ?? 0
        delayed.insert(Delayed(due: due, port: port, bytes: bytes), at: at)
        alarms.insert(Alarm(time: due, connection: nil, isForward: true))
      } else {
        link.counters.droppedDatagrams += 1
      }
    }
  }

  private mutating func chance(_ perThousand: Int) -> Bool { random.below(1000) < perThousand }

  /// Sends a datagram unless its link is cut. The link may have been cut while the datagram was
  /// delayed.
  private func forward(_ bytes: [UInt8], _ port: Port) {
    if !port.link.rule.isCut, Descriptor.send(port.descriptor, datagram: bytes, to: port.target) {
      port.link.counters.forwardedDatagrams += 1
    } else {
      port.link.counters.droppedDatagrams += 1
    }
  }
}
