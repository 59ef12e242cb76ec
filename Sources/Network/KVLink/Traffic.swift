internal import KVWire

/// This side's role on an established link, which determines the frame types that are allowed.
package enum Traffic: UInt8, Hashable, Sendable {
  /// This side is a client. It sends REQUEST and receives RESPONSE.
  case client
  /// The other side is a client.
  case server
  /// This side dialed another node. It sends PEER, GOSSIP, POSITION and FEATURES frames, and
  /// receives only PING, PONG and GOAWAY.
  case peerSender
  /// Another node dialed this one.
  case peerReceiver

  /// Whether a frame of this type is delivered to the owner of the link.
  @inline(__always)
  func delivers(_ type: FrameType) -> Bool {
    switch self {
    case .client: type == .response
    case .server: type == .request || type == .cancel
    case .peerSender: false
    case .peerReceiver: type == .peer || type == .gossip || type == .position || type == .features
    }
  }

  /// Whether a frame of this type is ignored. WINDOW is reserved for streamed responses, and a
  /// newer sender may send it unsolicited.
  func ignores(_ type: FrameType) -> Bool { self == .client && type == .window }
}
