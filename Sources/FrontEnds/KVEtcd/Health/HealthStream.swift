internal import KVBase
internal import KVEtcdWire
internal import KVWire

/// gRPC's health service. As in etcd, only the server as a whole has a status, and alarms do not
/// affect it. All state is confined to the call's event loop.
final class HealthStream: StreamHandler, @unchecked Sendable {
  private enum Status: UInt64 {
    case serving = 1
    case notServing, unknownService

    init(_ call: EtcdCall) async {
      let error = await call.service.health.readError(isSerializable: false, on: call.executor)
      self = error == nil ? .serving : .notServing
    }

    var response: [UInt8] {
      var writer = ProtoWriter()
      writer.append(1, rawValue)
      return writer.bytes
    }
  }

  private let call: EtcdCall
  private var reported: Status?
  private var isChecking = false

  static func check(_ request: ProtoMessage, _ call: EtcdCall) throws(EtcdError) {
    guard request.bytes(1).isEmpty else { throw EtcdError(.notFound, "unknown service") }
    call.run { call.respond(await Status(call).response) }
  }

  init(_ request: ProtoMessage, _ call: EtcdCall) {
    self.call = call
    if request.bytes(1).isEmpty { update() } else { report(.unknownService) }
  }

  func tick(now: Instant) { update() }

  private func update() {
    guard reported != .unknownService, !isChecking else { return }
    isChecking = true
    call.run { [self] in
      report(await Status(call))
      isChecking = false
    }
  }

  private func report(_ status: Status) {
    guard status != reported, call.isOpen, !call.transport.isCongested else { return }
    reported = status
    call.transport.send(status.response)
  }
}
