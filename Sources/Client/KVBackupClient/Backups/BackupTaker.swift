package import KVBackup
internal import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// Takes a cut and copies its views, and starts again if the cut is invalid or its views are lost.
/// See docs/internals/backup.md.
package struct BackupTaker {
  /// The number of cuts that are tried before the backup fails.
  private static let attempts = 8

  /// In bytes per second. Zero means no limit.
  package var rate = 0
  /// Whether to ignore the holders and the missing replicas. See `BackupCut.apSources`.
  package var allowsGap = false
  private let host: any OperatorHost
  private let options: CallOptions

  /// The timeout of `options` applies to each request. The reads of pages use all of them.
  package init(host: any OperatorHost, options: CallOptions) {
    self.host = host
    self.options = options
  }

  /// Writes a complete backup. If this throws, the caller must discard the target.
  ///
  /// - Parameter inspect: Runs before a valid cut is copied. The simulator checks its views there.
  package func run(
    into target: any BackupTarget,
    inspect: (BackupCut, ClusterMap, ViewReader) async throws -> Void = { _, _, _ in }
  ) async throws -> BackupManifest {
    var failures = 0
    while true {
      let map = try await host.map(options)
      let taker = CutTaker(
        host: host, timeout: options.timeout, map: map, attempt: host.randomNumber())
      let reader = ViewReader(host: host, options: options, attempt: taker.attempt, rate: rate)
      do {
        let manifest = try await taker.keepingViews {
          let (cut, leaders) = try await taker.take(allowsGap: allowsGap)
          try await inspect(cut, map, reader)
          var copier = BackupCopier(
            cut, leaders: leaders, map: map, reader: reader, target: target,
            progress: host.makeProgress("backup"))
          return try await copier.copy(
            createdMilliseconds: host.now.wallMilliseconds, allowsGap: allowsGap)
        }
        try target.finish(manifest)
        return manifest
      } catch let problem as BackupCut.Problem {
        failures += 1
        guard failures < Self.attempts else {
          throw OperatorError.failed(
            .unavailable, "backup failed after \(Self.attempts) attempts: \(problem)")
        }
        // Let the writes that waited complete. The jitter separates concurrent backups.
        try await host.sleep(for: .milliseconds(50 + host.randomNumber() % 101) * UInt64(failures))
      }
    }
  }
}
