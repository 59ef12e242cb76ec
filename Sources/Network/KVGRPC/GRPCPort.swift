internal import KVLoop
internal import KVWire

/// The service of a port, and the conditions under which a call may reach it.
struct GRPCPort: Sendable {
  let service: any GRPCService
  let executor: LoopTaskExecutor
  let usage: GRPCUsage
  let requiresTLS: Bool

  func check(_ headers: CallHeaders, isEncrypted: Bool) throws(GRPCStatus) {
    guard isEncrypted || !requiresTLS else {
      throw GRPCStatus(
        .failedPrecondition, "plaintext request to a port that requires TLS: use https://")
    }
    guard headers.isGRPC, headers.isPost else {
      throw GRPCStatus(
        .invalidArgument, "not a gRPC request with protobuf: use HTTP/1.1 for other requests")
    }
    guard headers.bytes <= GRPCLimits.headerBytes else {
      throw GRPCStatus(
        .resourceExhausted, "metadata too large: the limit is \(GRPCLimits.headerBytes) bytes")
    }
    guard !headers.hasMalformedTimeout else {
      throw GRPCStatus(.internal, "malformed grpc-timeout: expected up to 8 digits and a unit")
    }
  }
}
