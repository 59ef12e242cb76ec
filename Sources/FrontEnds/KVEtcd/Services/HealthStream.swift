internal import KVBase
internal import KVEtcdWire
internal import KVWire

/// gRPC's health service. As in etcd, only the server as a whole has a status.
final class HealthStream: StreamHandler {
  private enum Status: UInt64 {
    case serving = 1
    case notServing, unknownService

    init(_ service: EtcdService) { self = service.isHealthy ? .serving : .notServing }

    var response: [UInt8] {
      var writer = ProtoWriter()
      writer.append(1, rawValue)
      return writer.bytes
    }
  }

  private let call: EtcdCall
  private var reported: Status

  static func check(_ request: ProtoMessage, _ service: EtcdService) throws(EtcdError) -> [UInt8] {
    guard request.bytes(1).isEmpty else { throw EtcdError(.notFound, "unknown service") }
    return Status(service).response
  }

  init(_ request: ProtoMessage, _ call: EtcdCall) {
    self.call = call
    reported = request.bytes(1).isEmpty ? Status(call.service) : .unknownService
    call.transport.send(reported.response)
  }

  func tick(now: Instant) {
    let status = Status(call.service)
    guard reported != .unknownService, status != reported, !call.transport.isCongested else {
      return
    }
    reported = status
    call.transport.send(status.response)
  }
}
