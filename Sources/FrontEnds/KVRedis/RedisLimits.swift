package import KVBase

/// The limits of the Redis port. The variables can be lowered for tests. `RESPLimits` has the
/// limits of a single request.
package struct RedisLimits: Sendable {
  /// Maximum number of connections. A further one replaces the oldest connection that has not
  /// authenticated within `authenticationGrace`, or is refused.
  package var connections = 10_000
  /// Each further connection borrows a file descriptor. Without one, the port is at its limit.
  package var reservedConnections = 1024
  package var authenticationGrace = TimeAmount.seconds(1)
  /// Maximum time that the server waits for the rest of a request. The connection is then closed.
  package var requestTimeout = TimeAmount.seconds(10)
  /// Maximum time after its arrival for which a subscription delays the commands that can publish,
  /// if they have the same user or another one. The subscription can then miss their messages.
  package var ownSubscriptionWait = Duration.seconds(1)
  package var otherSubscriptionWait = Duration.milliseconds(250)
  /// Maximum number of running `PUBSUB` commands, each of which has a copy of the names.
  /// Further ones wait.
  package var subscriptionQueries = 6
  /// Time without a majority after which the node closes the connections of subscribers.
  package var subscriberOutage: TimeAmount = .seconds(10)

  /// Connections above the limit that stay open briefly to receive an error. Further ones are
  /// closed without a reply.
  static var refusedConnections: Int { 16 }
  /// Maximum bytes of requests that wait for an earlier command. Reading then pauses.
  static var readAheadBytes: Int { 256 << 10 }
  /// Replaces `readAheadBytes` while the client does not read its replies. Many clients send a
  /// whole pipeline before they read, and would otherwise deadlock with the server.
  static var congestedReadAheadBytes: Int { 32 << 20 }
  /// Maximum unsent bytes before authentication. The connection is then closed.
  static var unauthenticatedOutputBytes: Int { 64 << 10 }
  /// Maximum number of requests that a connection handles before other work gets a turn.
  static var requestsPerStep: Int { 256 }
  /// Maximum number of consecutive commands that are offered to the store together.
  static var batchCommands: Int { 256 }
  /// Maximum bytes of the commands after `MULTI`. A further command aborts the transaction.
  static var queuedBytes: Int { 8 << 20 }
  /// Maximum number of commands after `MULTI`. A further command aborts the transaction.
  static var queuedCommands: Int { 65_536 }
  /// Maximum bytes of a client's name, library name or library version. More is an error.
  static var clientNameBytes: Int { 256 }
  /// Maximum number of running `CLIENT LIST` commands. Further ones wait.
  static var clientLists: Int { 4 }
  /// Maximum number of keys that a loop watches for blocked clients. The clients of further keys
  /// notice a new element within a second.
  static var watchedKeys: Int { 4096 }
  /// Maximum number of a port's subscriptions, the size of their patterns, and that of all their
  /// names. A further subscription is an error.
  static var subscriptions: Int { 262_144 }
  static var patternBytes: Int { 32 << 10 }
  static var subscriptionBytes: Int { 32 << 20 }
  /// Maximum time for which a confirmation waits until the other nodes have counted the change.
  /// Later ones do not wait for those nodes until they acknowledge a change.
  static var countWait: TimeAmount { .milliseconds(250) }
  /// Seconds without an update after which another node's subscriptions no longer count.
  static var silentTicks: Int { 4 }
  /// Maximum excess of a node's unsent changes over the existing counts, at a tick. The node then
  /// gets all counts instead.
  static var unsentCounts: Int { 4096 }
  /// Maximum number of unhandled events about counts. Further ones are dropped, and repeated later.
  static var peerEvents: Int { 1024 }
  /// Maximum unsent bytes of a connection that gets a message. The connection is then closed.
  static var subscriberOutputBytes: Int { 32 << 20 }
  /// Time after which a feed of messages, or a user of channels and patterns, lets other work run.
  static var timeSlice: Duration { .milliseconds(5) }
  /// Maximum number of names in `COMMAND INFO`, and of patterns in `CONFIG GET`. More is an error.
  static var queriedNames: Int { 1024 }

  package init() {}

  /// The file descriptors that a server needs, including those of its listener and event loop.
  package var descriptors: Int { reservedConnections + Self.refusedConnections + 8 }
}
