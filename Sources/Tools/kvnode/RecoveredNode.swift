import Dispatch
import KVBackupClient
import KVBase
import KVClient
import KVCommand
import KVCommandLine
import KVFiles
import KVLoop
internal import KVNodeContract
import KVRedisCommands
import KVRestore
import KVServer
import KVTLS
internal import KVText

/// The first node of the cluster that `kvnode recover` creates.
struct RecoveredNode: Sendable {
  /// Limits each request of the restore.
  private static let timeout = Duration.seconds(60)

  let directory: String
  private let id: UInt32
  private let address: String
  /// The address on which the node listens during the restore. It is on loopback if `address` does
  /// not lead to this machine yet, as with the name of a pod that starts only afterwards.
  private let localAddress: String
  /// The flags that name the node's certificate files. They are empty without TLS.
  private let certificateFlags: [String]
  private let isInsecure: Bool
  private let keepsTokens: Bool

  init(_ settings: Settings) throws(UsageError) {
    guard let directory = settings.text("data-dir") else {
      throw UsageError("--data-dir is missing: specify a new directory for the recovered node")
    }
    self.directory = directory
    id = try settings.integer("id", in: UInt32(1)...65_535) ?? 1
    isInsecure = settings.isOn(NodeSecurityFlags.insecure.name)
    keepsTokens = settings.isOn("keep-tokens")
    _ = try SecurityFlags.tlsFiles(settings, node: NodeID(id))
    certificateFlags = SecurityFlags.node.flatMap { flag in
      settings.text(flag.name).map { ["--\(flag.name)", $0] } ?? []
    }
    let listen = settings.text("listen").map { ["--listen", $0] } ?? []
    address = try Self.configuration(["--id", "\(id)"] + listen).listen
    guard !MemberRecord.isWildcard(address) else {
      throw UsageError(
        "\(address) is a wildcard address that other nodes can't connect to: specify this node's"
          + " own address with --listen")
    }
    localAddress = HostPort(parsing: address).flatMap(Self.substitute) ?? address
  }

  private static func substitute(for address: HostPort) -> String? {
    do {
      _ = try Listener.numericAddress(of: address)
      return nil
    } catch {
      let isElsewhere = error.kind == .nameNotFound || error.kind == .addressNotAvailable
      return isElsewhere ? "127.0.0.1:\(address.port)" : nil
    }
  }

  /// Ignores the environment, whose peers would describe the old cluster.
  private static func configuration(_ flags: [String]) throws(UsageError) -> ServerConfiguration {
    let settings = Settings(NodeFlags.run, try NodeFlags.run.parse(flags))
    return try NodeSettings.configuration(settings, version: ToolVersion.current)
  }

  private var securityFlags: [String] { certificateFlags + (isInsecure ? ["--insecure"] : []) }

  private var flags: [String] {
    ["--id", "\(id)", "--listen", address, "--data-dir", directory] + securityFlags
  }

  /// The flags of the node during the restore. The cluster map gets `address` in either case.
  private var localFlags: [String] {
    ["--id", "\(id)", "--listen", localAddress, "--peers", "\(id)=\(address)"]
      + ["--data-dir", directory] + securityFlags
  }

  /// Throws if the node could not start, so that a long recovery does not fail at its end.
  func check() throws {
    guard !DataDirectory.isForeign(directory), !Files.exists(directory + "/identity") else {
      throw StorageError.foreign("\(directory) is not empty: \(DirectoryAdvice.notEmpty)")
    }
    var configuration = try Self.configuration(localFlags)
    try configuration.loadCertificates(log: Console.err)
    try Server.checkStart(configuration, log: Console.err)
    guard localAddress != address else { return }
    Console.err("\(address) does not lead to this machine yet, so the restore uses \(localAddress)")
  }

  /// Throws if the node would serve data without the authentication that protected it.
  func check(protects old: AccessTable) throws {
    var configuration = try Self.configuration(localFlags)
    try configuration.loadCertificates { _ in }
    if let own: CertificateIdentity = configuration.tls?.identity, old.revocations.contains(own) {
      throw UsageError(JoinCluster.revokedCertificate)
    }
    guard old.isEnabled, certificateFlags.isEmpty else { return }
    throw UsageError(
      "the old cluster required authentication, so the recovered node needs certificates: add"
        + " --certs-dir, or use --backup-only and restore the backup into a cluster that requires"
        + " authentication")
  }

  /// Runs the node until it has restored `backup`, and prints the next steps.
  func restore(_ backup: String, _ map: ClusterMap) throws {
    let shape = ["--partitions", "\(map.partitions)", "--replication", "\(map.replication)"]
    func line(_ words: [String]) -> String { words.map(\.shellWord).joined(separator: " ") }
    let start = line(["kvnode"] + flags)
    var configuration = try Self.configuration(localFlags)
    // As a flag, a replication factor above the number of `--peers` would be refused.
    configuration.node.partitions = map.partitions
    configuration.node.replication = Int(map.replication)
    if map.access.isEnabled {
      configuration.node.security.firstAdministrator = RecoveredAccess.placeholder
    }
    // A node's certificate has the admin role, even if no user has valid credentials.
    var kvctl = ["kvctl", "--endpoints", address]
    if let files = configuration.tlsFiles, let certificate = files.certificate, let key = files.key
    {
      kvctl += ["--ca-file", files.authority, "--cert-file", certificate, "--key-file", key]
    }
    let retry = kvctl + ["backup", "restore", backup] + (keepsTokens ? ["--keep-tokens"] : [])
    var users: [String]
    do {
      try configuration.loadCertificates { _ in }
      users = try run(configuration, restoring: backup, map.access)
    } catch {
      throw StorageError.io(
        "the backup \(backup) is complete, but restoring it failed: \(error). To retry, start"
          + " '\(start) \(shape.joined(separator: " "))' and run '\(line(retry))'")
    }
    if configuration.tls != nil {
      users.append("The new cluster requires TLS and authentication. To list its users, run:")
    }
    Console.out((users.isEmpty ? "" : "\n") + TextLayout.sentences(users, width: 80))
    if configuration.tls != nil { Console.out("  \(line(kvctl + ["user", "list"]))\n") }
    let security = configuration.tls != nil ? " --certs-dir DIR" : isInsecure ? " --insecure" : ""
    Console.out(
      """

      The new cluster is ready. Start its first node:
        \(start)
      It holds the only replica of each partition. Add further nodes, each with an empty directory:
        kvnode --id ID --listen HOST:PORT --data-dir DIR\(security) --join \(address.shellWord)

      """)
  }

  /// Returns the report on the restored users.
  private func run(
    _ configuration: ServerConfiguration, restoring backup: String, _ access: AccessTable
  ) throws -> [String] {
    // The certificate must be valid for the node's own host, and need not include loopback.
    let host = HostPort(parsing: address)?.host ?? ""
    let tls = try configuration.tlsFiles.map { try TLSContext($0, serverHost: host) }
    let users = Locked<[String]>([])
    let failure = Locked<String?>(nil)
    let restored = DispatchSemaphore(value: 0)
    let stopped = DispatchSemaphore(value: 0)
    let server = try Server(configuration, jobs: RedisJobRunner()) { line in
      // The advice for an unintended single-node cluster would discard the recovered directory.
      guard !line.contains(DirectoryAdvice.clusterOfOne.description) else { return }
      LogFormat(node: id).write(line)
    } onStop: { problem in
      failure.withLock { $0 = problem ?? $0 }
      stopped.signal()
    }
    Task.detached {
      do {
        let report = try await load(backup, access, at: "\(id)=\(localAddress)", tls: tls)
        users.withLock { $0 = report.sentences }
      } catch {
        failure.withLock { $0 = $0 ?? "\(error)" }
      }
      restored.signal()
    }
    restored.wait()
    server.beginShutdown()
    stopped.wait()
    if let problem = failure.withLock({ $0 }) { throw StorageError.io(problem) }
    return users.withLock { $0 }
  }

  private func load(_ backup: String, _ access: AccessTable, at address: String, tls: TLSContext?)
    async throws -> RestoredUsers
  {
    let client = try Client(endpoints: [address], security: .init(tls: tls, token: nil))
    let source = try BackupSource.opening(directory: backup)
    let timeout = TimeAmount(Self.timeout)
    func restore() async throws -> RestoredUsers {
      try await client.operate {
        var restorer = Restorer(
          host: $0, source: source, timeout: timeout, keepsTokens: keepsTokens)
        restorer.callerCertificate = tls?.identity
        return try await restorer.run(versionWait: timeout)
      }
    }
    do {
      let secure = RecoveredAccess(client: client, timeout: Self.timeout)
      let users = tls == nil ? try await restore() : try await secure.restoring(access, restore)
      await client.close()
      return users
    } catch {
      await client.close()
      throw error
    }
  }
}
