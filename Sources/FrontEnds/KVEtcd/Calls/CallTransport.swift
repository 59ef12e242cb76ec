internal import KVBase
internal import KVEtcdWire
internal import KVGRPC

/// Carries the protobuf responses of one call: a gRPC stream, or an exchange of the gateway.
protocol CallTransport: AnyObject {
  var isCongested: Bool { get }
  func send(_ message: [UInt8])
  func end(_ error: EtcdError?)
  /// Charges the memory that the call keeps to the request budget, which closes stalled readers.
  func hold(bytes: Int)
  func pauseReading()
  func resumeReading()
}

extension GRPCCall: CallTransport {
  func end(_ error: EtcdError?) { finish(error.map { GRPCStatus($0.code, $0.message) } ?? .ok) }
}

extension EtcdCall: GRPCHandler {
  func call(_ call: GRPCCall, didReceive message: Bytes) { receive(message) }
  func callDidEndInput(_ call: GRPCCall) { endInput() }
  func callDidDrain(_ call: GRPCCall) { drained() }
  func callWasCancelled(_ call: GRPCCall) { close() }
}

/// The state of a call that outlives one request. The call retains it until `stop`.
protocol StreamHandler: AnyObject {
  func receive(_ request: Bytes) throws(EtcdError)
  func endInput()
  func drained()
  func tick(now: Instant)
  func stop()
}

extension StreamHandler {
  func receive(_ request: Bytes) {}
  func endInput() {}
  func drained() {}
  func tick(now: Instant) {}
  func stop() {}
}
