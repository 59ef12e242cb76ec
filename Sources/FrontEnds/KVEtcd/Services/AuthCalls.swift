internal import KVBase
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVNodeContract
internal import KVWire

/// The Auth service. A password is one of the user's tokens, so there is no login state.
enum AuthCalls {
  private static let failed = EtcdError(
    .invalidArgument, server: "authentication failed, invalid user ID or password")

  static func authenticate(_ request: ProtoMessage, _ call: EtcdCall) throws(EtcdError) -> [UInt8] {
    var caller = call.caller
    caller.token = request.bytes(2)
    let user: FrontEndUser
    do {
      user = try caller.authenticate(with: call.service.frontEnd)
    } catch {
      throw error == .invalidToken ? failed : error
    }
    guard !user.isAnonymous else {
      throw EtcdError(.failedPrecondition, server: "authentication is not enabled")
    }
    guard request.bytes(1) == Bytes(user.name) else {
      call.service.frontEnd.record(
        AuditRecord(
          user: user.name, remote: caller.remote, action: "etcd", .unauthenticated,
          reason: "the token belongs to another user"))
      throw failed
    }
    return call.service.keyspace.identity.response { $0.append(2, request.bytes(2)) }
  }

  static func status(_ store: CallerStore) -> [UInt8] {
    store.keyspace.identity.response { $0.append(2, !store.user.isAnonymous) }
  }
}
