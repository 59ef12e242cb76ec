import KVBase
import KVWire
import Testing

@testable import KVLink

/// A `SendQueue` in front of a link with a round trip and a rate, in steps of 1 ms.
private struct Path {
  var queue: SendQueue
  var roundTrip: UInt64
  var bytesPerMillisecond: Int
  /// The peer reads its socket only this often, in milliseconds.
  var turn: UInt64 = 1
  private(set) var time: UInt64 = 1000
  private(set) var delivered: [Bytes] = []
  private(set) var deliveredBytes = 0
  private var idleAt = 0.0
  private var frames: [(arrival: UInt64, frame: Frame)] = []
  private var pongs: [(arrival: UInt64, number: UInt32)] = []
  private var joiner = FrameJoiner()

  init(roundTrip: UInt64, megabits: Int) {
    self.roundTrip = roundTrip
    bytesPerMillisecond = megabits * 125
    queue = SendQueue(
      handshake: .milliseconds(roundTrip),
      now: .zero + .seconds(1))
  }

  var now: Instant { .zero + .milliseconds(time) }

  mutating func send(_ payload: Bytes, _ priority: PeerPriority) {
    guard queue.admit(bytes: payload.count) else {
      return queue.append(payload, priority, now: now)
    }
    transmit(Frame(type: .peer, stream: 0, payload: payload))
  }

  private mutating func transmit(_ frame: Frame) {
    idleAt = max(idleAt, Double(time)) + Double(frame.payload.count) / Double(bytesPerMillisecond)
    frames.append((UInt64(idleAt) + roundTrip / 2, frame))
  }

  mutating func run(milliseconds: Int) throws {
    for _ in 0..<milliseconds {
      while let frame = queue.next(now: now) { transmit(frame) }
      time += 1
      if time % 500 == 0 { transmit(queue.ping(now: now)) }
      while time % turn == 0, frames.first.map({ $0.arrival <= time }) == true {
        try receive(frames.removeFirst().frame)
      }
      while pongs.first.map({ $0.arrival <= time }) == true {
        queue.receivePong(pongs.removeFirst().number, now: now)
      }
    }
  }

  private mutating func receive(_ frame: Frame) throws {
    guard frame.type == .peer else { return pongs.append((time + roundTrip / 2, frame.stream)) }
    deliveredBytes += frame.payload.count
    let whole =
      frame.stream == 0
      ? frame.payload : try joiner.add(FramePart(stream: frame.stream), frame.payload)
    if let whole { delivered.append(whole) }
  }

  /// Sends a payload, and returns the milliseconds until it has arrived.
  mutating func latency(of payload: Bytes, _ priority: PeerPriority) throws -> UInt64 {
    let start = time
    send(payload, priority)
    while delivered.last != payload, !delivered.suffix(4).contains(payload), time < start + 20_000 {
      try run(milliseconds: 1)
    }
    return time - start
  }
}

@Suite struct SendQueueTests {
  private static let megabyte = Bytes(Array(repeating: 7, count: 1 << 20))

  @Test(arguments: [(2, 10), (30, 10), (80, 100), (500, 20)] as [(UInt64, Int)])
  func aTransferFillsTheLinkAndSmallMessagesOvertakeIt(roundTrip: UInt64, megabits: Int) throws {
    var path = Path(roundTrip: roundTrip, megabits: megabits)
    for _ in 0..<60 { path.send(Self.megabyte, .transfer) }
    try path.run(milliseconds: Int(roundTrip) * 10 + 500)
    let before = path.deliveredBytes
    try path.run(milliseconds: 2000)
    #expect(path.deliveredBytes - before >= path.bytesPerMillisecond * 2000 * 9 / 10)
    #expect(try path.latency(of: "heartbeat", .control) <= roundTrip + 100)
    #expect(try path.latency(of: "write", .data) <= roundTrip + 100)
    #expect(path.queue.window.roundTrip <= .milliseconds(roundTrip + 30))
    #expect(path.queue.delays(now: path.now).transfer >= .seconds(2))
  }

  @Test func theWindowShrinksWhenTheLinkSlowsDown() throws {
    var path = Path(roundTrip: 30, megabits: 100)
    for _ in 0..<30 { path.send(Self.megabyte, .data) }
    try path.run(milliseconds: 1000)
    path.bytesPerMillisecond = 1250
    try path.run(milliseconds: 2000)
    #expect(try path.latency(of: "heartbeat", .control) <= 130)
  }

  @Test func aBusyPeerOnALocalLinkGetsALargeWindowUntilTheLinkSlowsDown() throws {
    var path = Path(roundTrip: 2, megabits: 1000)
    path.turn = 100
    for _ in 0..<60 { path.send(Self.megabyte, .data) }
    try path.run(milliseconds: 1000)
    #expect(path.deliveredBytes >= 16 << 20)
    path.turn = 1
    path.bytesPerMillisecond = 1250
    try path.run(milliseconds: 5000)
    #expect(try path.latency(of: "heartbeat", .control) <= 130)
  }

  @Test func aBusyPeerDoesNotMakeAThinLinkLookFast() throws {
    var path = Path(roundTrip: 2, megabits: 10)
    path.turn = 30
    for _ in 0..<30 { path.send(Self.megabyte, .data) }
    for number in 0..<8 {
      try path.run(milliseconds: 700)
      #expect(try path.latency(of: Bytes(Array("heartbeat \(number)".utf8)), .control) <= 350)
    }
  }

  @Test func aLongerPathIsMeasuredDuringATransfer() throws {
    var path = Path(roundTrip: 2, megabits: 20)
    for _ in 0..<60 { path.send(Self.megabyte, .transfer) }
    try path.run(milliseconds: 500)
    path.roundTrip = 300
    try path.run(milliseconds: 6000)
    #expect((300...400).contains(path.queue.window.roundTrip.milliseconds))
    let before = path.deliveredBytes
    try path.run(milliseconds: 1000)
    #expect(path.deliveredBytes - before >= 2_000_000)
  }

  @Test func aLocalLinkThatGetsLongerUnderLoadIsMeasuredAgain() throws {
    var path = Path(roundTrip: 2, megabits: 200)
    path.turn = 4
    for step in 0..<90 {
      if step == 5 { path.roundTrip = 120 }
      for _ in 0..<2 { path.send(Self.megabyte, .transfer) }
      if path.queue.window.roundTrip >= .milliseconds(120) { break }
      try path.run(milliseconds: 100)
    }
    #expect((120...200).contains(path.queue.window.roundTrip.milliseconds))
  }

  @Test(arguments: [10, 100]) func theExpectedWaitPredictsTheLatency(megabits: Int) throws {
    var path = Path(roundTrip: 30, megabits: megabits)
    for _ in 0..<megabits * 3 { path.send(Self.megabyte[0..<100_000], .data) }
    #expect(path.queue.expectedWait(now: path.now) == .zero)
    try path.run(milliseconds: 1000)
    let expected = path.queue.expectedWait(now: path.now).milliseconds
    let latency = try path.latency(of: "last", .data)
    #expect(latency > 1000 && (latency * 2 / 3...latency * 3 / 2).contains(expected))
  }

  @Test func oneLatePongDoesNotRaiseTheRoundTrip() {
    var queue = SendQueue(handshake: .milliseconds(1), now: .zero)
    for (second, expected) in [(1, 1), (2, 1), (3, 900)] as [(UInt64, UInt64)] {
      let ping = queue.ping(now: .zero + .seconds(second))
      queue.receivePong(ping.stream, now: .zero + .seconds(second) + .milliseconds(900))
      #expect(queue.window.roundTrip == .milliseconds(expected))
    }
  }

  @Test(arguments: [1000, 100_000])
  func aTransferEndsBesideWritesThatSaturateTheLink(size: Int) throws {
    var path = Path(roundTrip: 30, megabits: 10)
    let writes = (0..<8_000_000 / size).map {
      Bytes(Array("\($0)".utf8) + Array(repeating: 0, count: size))
    }
    for write in writes { path.send(write, .data) }
    let transfer = Self.megabyte[0..<200_000]
    #expect(try path.latency(of: transfer, .transfer) < 4000)
    try path.run(milliseconds: 10_000)
    #expect(path.delivered.filter { $0 != transfer } == writes)
  }

  @Test(arguments: [PeerPriority.data, .transfer])
  func onlyLostDataClosesTheConnection(priority: PeerPriority) {
    var path = Path(roundTrip: 30, megabits: 10)
    for _ in 0..<LinkLimits.queuedBytes >> 20 { path.send(Self.megabyte, priority) }
    #expect(!path.queue.hasOverflowed)
    path.send(Self.megabyte, priority)
    #expect(path.queue.hasOverflowed == (priority == .data))
  }

  @Test func aPingReportsTheDelayOfEachPriority() throws {
    var path = Path(roundTrip: 30, megabits: 10)
    #expect(path.queue.ping(now: path.now).payload.isEmpty)
    for _ in 0..<5 { path.send(Self.megabyte, .transfer) }
    try path.run(milliseconds: 3000)
    let delays = QueueDelays(pingPayload: path.queue.ping(now: path.now).payload)
    #expect((3000...3100).contains(delays.transfer.milliseconds))
    #expect(delays.data < .milliseconds(100))
  }

  /// The delays lengthen the timeouts of the messages to all peers.
  @Test func aSilentPeerDoesNotCountAsASlowLink() {
    var path = Path(roundTrip: 1, megabits: 1000)
    path.send(Self.megabyte, .data)
    while path.queue.next(now: path.now) != nil {}
    #expect(path.queue.delays(now: path.now + .seconds(3)).transfer < .milliseconds(110))
  }
}
