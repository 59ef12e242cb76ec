import Dispatch
import KVBase
import KVClient
import KVCommand
import KVCommandLine
import KVFiles
import KVRestore
import KVServer

/// The first node of the cluster that `kvnode recover` creates.
struct RecoveredNode: Sendable {
  /// Limits each request of the restore.
  private static let timeout = Duration.seconds(60)

  let directory: String
  private let id: UInt32
  private let address: String

  init(_ settings: Settings) throws(UsageError) {
    guard let directory = settings.text("data-dir") else {
      throw UsageError("--data-dir is missing: specify a new directory for the recovered node")
    }
    self.directory = directory
    id = try settings.integer("id", in: UInt32(1)...65_535) ?? 1
    let listen = settings.text("listen").map { ["--listen", $0] } ?? []
    address = try Self.configuration(["--id", "\(id)"] + listen).listen
    guard !MemberRecord.isWildcard(address) else {
      throw UsageError(
        "\(address) is a wildcard address that other nodes can't connect to: specify this node's"
          + " own address with --listen")
    }
  }

  /// Ignores the environment, whose peers would describe the old cluster.
  private static func configuration(_ flags: [String]) throws(UsageError) -> ServerConfiguration {
    let settings = Settings(NodeFlags.run, try NodeFlags.run.parse(flags))
    return try NodeSettings.configuration(settings, version: ToolVersion.current)
  }

  private var flags: [String] { ["--id", "\(id)", "--listen", address, "--data-dir", directory] }

  /// Throws if the node could not start, so that a long recovery does not fail at its end.
  func check() throws {
    guard !DataDirectory.isForeign(directory), !Files.exists(directory + "/identity") else {
      throw StorageError.foreign("\(directory) is not empty: \(DirectoryAdvice.notEmpty)")
    }
    try Server.checkStart(Self.configuration(flags), log: Console.err)
  }

  /// Runs the node until it has restored `backup`, and prints the next steps.
  func restore(_ backup: String, _ map: ClusterMap) throws {
    let shape = ["--partitions", "\(map.partitions)", "--replication", "\(map.replication)"]
    let start = (["kvnode"] + flags).map(Settings.quoted).joined(separator: " ")
    do {
      try run(Self.configuration(flags + shape), restoring: backup)
    } catch {
      throw StorageError.io(
        "the backup \(backup) is complete, but restoring it failed: \(error). To retry, start"
          + " '\(start) \(shape.joined(separator: " "))' and run 'kvctl --endpoints \(address)"
          + " backup restore \(Settings.quoted(backup))'")
    }
    Console.out(
      """

      The new cluster is ready. Start its first node:
        \(start)
      It holds the only replica of each partition. Add further nodes, each with an empty directory:
        kvnode --id ID --listen HOST:PORT --data-dir DIR --join \(address)

      """)
  }

  private func run(_ configuration: ServerConfiguration, restoring backup: String) throws {
    let failure = Locked<String?>(nil)
    let (restored, stopped) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
    let server = try Server(configuration) { line in
      // The advice for an unintended single-node cluster would discard the recovered directory.
      guard !line.contains(DirectoryAdvice.clusterOfOne.description) else { return }
      LogFormat(node: id).write(line)
    } onStop: { problem in
      failure.withLock { $0 = problem ?? $0 }
      stopped.signal()
    }
    Task.detached {
      do {
        try await load(backup)
      } catch {
        failure.withLock { $0 = $0 ?? "\(error)" }
      }
      restored.signal()
    }
    restored.wait()
    server.beginShutdown()
    stopped.wait()
    if let problem = failure.withLock({ $0 }) { throw StorageError.io(problem) }
  }

  private func load(_ backup: String) async throws {
    let client = try Client(endpoints: [address])
    do {
      try await Restorer(client: client, directory: backup, timeout: Self.timeout)
        .run(versionWait: Self.timeout)
    } catch {
      await client.close()
      throw error
    }
    await client.close()
  }
}
