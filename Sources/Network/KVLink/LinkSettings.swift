package import KVBase

/// The timeouts and reconnection settings of a `Link`.
package struct LinkSettings: Hashable, Sendable {
  /// Maximum time to establish the connection, which takes two round trips with TLS.
  package var connectTimeout: TimeAmount = .seconds(2)
  /// Maximum time to wait for the other side's HELLO once the connection is open.
  package var helloTimeout: TimeAmount = LinkLimits.helloTimeout
  /// The bounds of the delay after a failure. The delay doubles with each failure and has jitter.
  package var shortestBackoff: TimeAmount = .milliseconds(20)
  package var longestBackoff: TimeAmount = .milliseconds(500)
  /// A link that has been ready for this long is stable. If a stable link is lost, it may reconnect
  /// immediately and its back-off is reset.
  package var stableAfter: TimeAmount = .seconds(1)
  /// While liveness is monitored, the link sends PING after this long without a sign of life. Zero
  /// disables pings.
  package var pingInterval: TimeAmount = LinkLimits.peerPingInterval
  /// While liveness is monitored, the link is closed after this long without a sign of life.
  package var silenceLimit: TimeAmount = LinkLimits.peerSilenceLimit
  /// Maximum time from GOAWAY until the connection is closed, even if requests are still in flight.
  package var drainLimit: TimeAmount = .seconds(10)
  /// Whether the link reconnects by itself after the first `dial`. If false, it connects only on
  /// `dial`.
  package var staysConnected = false

  package init() {}

  /// Settings for an outbound link to another node.
  package static var toNode: LinkSettings {
    var settings = LinkSettings()
    settings.helloTimeout = LinkLimits.peerSilenceLimit
    settings.staysConnected = true
    return settings
  }

  /// Settings for a client's link to a node, which connects on demand.
  package static var toServer: LinkSettings {
    var settings = LinkSettings()
    settings.helloTimeout = .seconds(1)
    settings.shortestBackoff = .milliseconds(50)
    settings.silenceLimit = .seconds(2)
    return settings
  }

  /// Settings for an inbound connection.
  package static var accepted: LinkSettings { LinkSettings() }
}
