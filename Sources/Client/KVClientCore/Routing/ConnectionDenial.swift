internal import KVBase
package import KVWire

/// Decides whether a call fails because of the client's credentials or TLS settings.
enum ConnectionDenial {
  /// Whether every candidate's last connection failed because of a certificate, a token or a TLS
  /// setting. Waiting for a stalled node or an election cannot help then.
  static func isUnanimous(among candidates: [Int32], _ peers: PeerTable) -> Bool {
    !candidates.isEmpty
      && candidates.allSatisfy { peers.problem(of: Int($0))?.concernsSecurity ?? false }
  }

  /// Returns the error for a call that no candidate has served, if one of them has denied the
  /// connection and none has accepted it. Candidates with the same problem are named together.
  static func failure(among candidates: [Int32], _ peers: PeerTable, _ now: Instant) -> Failure? {
    let indexes = candidates.map { Int($0) }
    guard !indexes.contains(where: peers.isConnected) else { return nil }
    var denials: [(text: String, names: [String])] = []
    var others: [String] = []
    for peer in indexes {
      guard case .denied(let text)? = peers.problem(of: peer) else {
        others.append(peers.describe(peer, now))
        continue
      }
      if !denials.contains(where: { $0.text == text }) { denials.append((text, [])) }
      for at in denials.indices where denials[at].text == text {
        denials[at].names.append(peers.name(of: peer))
      }
    }
    guard !denials.isEmpty else { return nil }
    let parts = denials.map { "\($0.text) (\($0.names.joined(separator: ", ")))" } + others
    return Failure(
      .unauthenticated, .none, notStarted: true, parts.prefix(8).joined(separator: "; "))
  }
}

extension Failure {
  var isDenial: Bool { code == .permissionDenied || code == .unauthenticated }
  var isOutage: Bool { code == .unavailable || code == .deadlineExceeded }
}

extension Outcome {
  /// The failure of a call that had no effect because of its credentials or permissions.
  package var denial: Failure? {
    if case .rejected(let failure) = self, failure.isDenial { failure } else { nil }
  }
}
