internal import KVClient
internal import KVFrontEnd
internal import KVLoop
internal import KVText

/// Looks up the keyspace of a database, and creates it with the caller's rights if there is none.
actor KeyspaceCreator {
  private final class Creation { var error: KVError? }

  private let cluster: any ClusterAccess
  private nonisolated let loop: EventLoop
  /// The keyspaces that are being created, by user, because the rights of a user can be involved.
  private var creations: [[String]: Creation] = [:]

  init(_ cluster: any ClusterAccess, loop: EventLoop) {
    self.cluster = cluster
    self.loop = loop
  }

  nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe loop.asUnownedSerialExecutor() }

  /// The creation has its own task, because it can take longer than the caller may wait.
  func findOrCreate(_ name: String, _ requests: Requests) async throws(StoreError) -> DatabaseLayout
  {
    var creation: Creation?
    while true {
      if let layout = DatabaseLayout(name: name, in: try await requests.fetchMap()) {
        return layout
      }
      if var error = creation?.error {
        error.message = "cannot create the keyspace '\(name)': \(error.message)"
        if error.kind == .permissionDenied {
          error.message =
            "the keyspace '\(name)' does not exist, and only an admin can create it with"
            + " '\(Shell.command("kvctl keyspace create", [name], flags: ["--pinned"]))'"
        }
        throw StoreError(withoutEffect: error)
      }
      creation = creation ?? startCreation(of: name, for: requests.caller.user)
      // If the task is cancelled, the next request fails.
      try? await Task.sleep(for: .milliseconds(10))
    }
  }

  private func startCreation(of name: String, for user: FrontEndUser) -> Creation {
    if let running = creations[[name, user.name]] { return running }
    let creation = Creation()
    creations[[name, user.name]] = creation
    Task {
      do throws(KVError) {
        try await cluster.createPinnedKeyspace(name, for: user)
      } catch {
        creation.error = error
      }
      creations[[name, user.name]] = nil
    }
    return creation
  }
}
