internal import KVAccess
internal import KVBase
internal import KVCommand
internal import KVHost
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// Applies the rules that depend on both the result of a read and its client.
enum ReadReplies {
  /// Replaces saga records that the client may not see, and formats that it cannot decode.
  @inline(__always) static func screen(
    _ reply: inout Reply, to caller: Caller, hasSagas: Bool, _ gate: inout AccessGate,
    _ host: inout Host, now: Now, _ outputs: inout NodeOutputs
  ) {
    if hasSagas, case .read(var result, let receipt) = reply {
      let denial = gate.authorize(sagaRecords: result, for: caller.connection, now: now, &outputs)
      if case let version = host.newestVersion(of: caller.connection), version < .fourth {
        result.replaceValues { SagaRecord.adapted($0, to: version) }
      }
      reply = denial.map(Reply.failed) ?? .read(result, receipt)
    }
    guard case .read(.page, _) = reply else { return }
    OlderClients.adapt(&reply, to: host.newestVersion(of: caller.connection))
  }
}
