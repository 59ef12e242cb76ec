import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVTLS
import KVWire

/// Prepares the users of a recovered cluster that has certificates.
///
/// A new cluster normally starts with the user `admin`, and a restore keeps existing users. The old
/// cluster may have removed that user, or given it other roles or tokens. A placeholder without
/// credentials is therefore the only user while the backup is restored.
struct RecoveredAccess {
  /// The first user of the new cluster, if the old one required authentication.
  static let placeholder: String = "recovery-" + Crypto.randomBytes(8).hexadecimal

  private let client: Client
  private let options: CallOptions

  /// `client` must present the node's certificate.
  init(client: Client, timeout: Duration) {
    self.client = client
    options = CallOptions(timeout: TimeAmount(timeout))
  }

  /// Runs `restore` such that the cluster requires authentication throughout, and has exactly the
  /// users of `old` if `old` required it too.
  func restoring<Value>(_ old: AccessTable, _ restore: () async throws -> Value) async throws
    -> Value
  {
    _ = try await client.map(options)
    let outcome = await client.perform(.access(nil, .caller), options)
    guard case .access(let report) = outcome else { throw KVError(outcome) }
    guard report.table.isEnabled, report.mode == .require else {
      throw KVError(.rejected, .internal, "the new node does not require TLS and authentication")
    }
    guard old.isEnabled else { return try await restore() }
    let value = try await restore()
    let removal = await client.perform(
      .changeMembers(.access(.removeUser(Self.placeholder))), options)
    guard case .applied(.done, _) = removal else { throw KVError(removal) }
    return value
  }
}
