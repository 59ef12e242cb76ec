import KVBase
import KVCommand
import KVSaga
import KVWire

/// The permission rules for the requests that simulated clients send. They are deliberately written
/// without the node's code, and use only the stored fields of the access table.
enum AccessModel {
  enum Credential: Hashable {
    case none
    case certificate(String)
    case token(hash: Bytes)
  }

  static func user(_ credential: Credential, in table: AccessTable) -> User? {
    table.users.first { user in
      switch credential {
      case .none: false
      case .certificate(let name): user.name == name && table.revocations.time(of: name) == 0
      case .token(let hash): user.tokens.contains { $0.hash == hash }
      }
    }
  }

  static func permits(_ request: Request, _ credential: Credential, in table: AccessTable) -> Bool {
    guard let user = user(credential, in: table) else { return false }
    let grants = user.grants + table.roles.filter { user.roles.contains($0.name) }.flatMap(\.grants)
    func has(_ permission: Grant.Permission, _ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
      grants.contains {
        $0.permission == permission && $0.keyspace == keyspace && key.hasPrefix($0.prefix)
      }
    }
    switch request.body {
    case .map: return true
    case .admin(.status): return user.roles.contains(Role.monitor)
    case .read(.get(let keyspace, let key)): return has(.read, keyspace, key)
    case .read(.multiGet(let keyspace, let keys)):
      return keys.allSatisfy { has(.read, keyspace, $0) }
    case .mutate(let command, _):
      switch command.body {
      case .endSession: return true
      case .mutate(.sagas, _, .put(let put)):
        let request: SagaRequest? = try? SagaRequest(decoding: put.value)
        // Only the apply rule knows who has started the saga.
        if request == .command(.abort) { return grants.contains { $0.permission == .write } }
        guard case .start(let plan)? = request else { return false }
        return plan.steps.allSatisfy {
          has(.read, $0.keyspace, $0.key) && has(.write, $0.keyspace, $0.key)
        }
      case .mutate(let keyspace, let key, let mutation):
        return has(.write, keyspace, key) && (isBlind(mutation) || has(.read, keyspace, key))
      default: return false
      }
    default: return false
    }
  }

  private static func isBlind(_ mutation: KeyMutation) -> Bool {
    switch mutation {
    case .put(let put): put.condition == .always
    case .delete(let delete): delete.condition == .always
    case .add, .append: false
    }
  }
}
