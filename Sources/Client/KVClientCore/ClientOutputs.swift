package import KVBase
package import KVWire

/// The actions that `ClientCore` asks its driver to execute. The driver executes the steps in order
/// and then delivers the completions. The buffer is reused.
package struct ClientOutputs: Sendable {
  /// A frame to send on the current connection to a peer. The payload is `sendBytes[start..<end]`.
  package struct Send: Sendable {
    package var peer: PeerID
    package var type: FrameType
    package var stream: UInt32
    package var start: Int
    package var end: Int
  }

  package enum Step: Sendable {
    /// Open a connection to `ClientCore.address(of:)`, then call `opened` or `closed`.
    case connect(PeerID)
    case send(Send)
    /// Close the connection or cancel the connection attempt. The driver must not report any
    /// further input from this connection.
    case close(PeerID)
    /// Like `close`, but first try to flush the queued frames, waiting only briefly.
    case closeAfterSending(PeerID)
  }

  package struct Completion: Sendable {
    package var call: CallID
    package var outcome: Outcome
  }

  package var steps: [Step] = []
  package var sendBytes = ByteWriter()
  package var completions: [Completion] = []

  package init() {}

  package var isEmpty: Bool { steps.isEmpty && completions.isEmpty }

  package mutating func removeAll() {
    steps.empty()
    // The buffer of a burst is released, because the front ends keep many clients.
    if sendBytes.count > Limits.frameBytes / 2 { sendBytes = ByteWriter() }
    sendBytes.removeAll()
    completions.empty()
  }

  /// Adds a step that sends a frame. The payload is the contents of `sendBytes` from `start` to the
  /// current end.
  mutating func send(_ type: FrameType, to peer: Int, stream: UInt32 = 0, from start: Int) {
    steps.append(
      .send(
        Send(
          peer: PeerID(peer), type: type, stream: stream, start: start, end: sendBytes.count)))
  }
}
