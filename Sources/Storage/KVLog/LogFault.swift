package import KVBase

/// The planted faults of the log.
package enum LogFault: String, PlantedFault {
  /// A restarted node remembers its term but forgets its vote in that term.
  case voteForgottenOnRestart
  /// The log reports writes as durable but never syncs.
  case skippedSync
  /// A failed log sync is treated as successful.
  case failedSyncIgnored
  /// A segment of the node's shared log is reused while one replica still needs it, because the
  /// decision considers only the replica that needs the least log.
  case neededSegmentRecycled
  /// When a group's entries are copied to the end of the log to free old segments, only the first
  /// log record is copied.
  case rewriteCutShort
}
