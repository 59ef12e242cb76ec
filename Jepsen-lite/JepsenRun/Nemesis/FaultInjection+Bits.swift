internal import Glibc
internal import JepsenCluster
internal import JepsenFaults
internal import JepsenSupport
internal import KVBase

/// A flipped bit in a file, with a copy of the surrounding bytes taken just after the flip.
struct DamagedBit: Sendable {
  private static let reach = 32
  let flip: BitRot.Flip
  private let start: Int
  private let around: [UInt8]

  init(_ flip: BitRot.Flip) {
    self.flip = flip
    start = max(0, flip.offset - Self.reach)
    around = Self.read(flip.file, at: start, count: 2 * Self.reach)
  }

  /// Flips the bit back, but only if the surrounding bytes are unchanged. If they have changed, the
  /// node is assumed to have overwritten the damage. Restoring the whole old file would be wrong
  /// because the file may have grown since the flip.
  ///
  /// - Returns: Whether the bit was restored.
  func restore() -> Bool {
    guard !around.isEmpty, Self.read(flip.file, at: start, count: 2 * Self.reach) == around else {
      return false
    }
    let right = around[flip.offset - start] ^ UInt8(1 << flip.bit)
    let descriptor = unsafe open(flip.file, O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    let written = unsafe withUnsafeBytes(of: right) {
      unsafe pwrite(descriptor, $0.baseAddress, 1, off_t(flip.offset))
    }
    return written == 1
      && Self.read(flip.file, at: flip.offset, count: 1) == [right]
  }

  private static func read(_ path: String, at offset: Int, count: Int) -> [UInt8] {
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return [] }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: count)
    let got = unsafe pread(descriptor, &bytes, count, off_t(offset))
    return Array(bytes.prefix(max(got, 0)))
  }
}

extension FaultInjection {
  /// Stops the nodes, corrupts their files, restarts them and observes their reaction. Then
  /// restores the bits and restarts the nodes again.
  mutating func flipBits(_ victims: [Int], _ bits: Int) async -> FaultEffect {
    let nodes = victims.map { cluster.node($0) }
    // Stop the nodes gracefully. After SIGKILL, a flipped bit in the last write would look like a
    // torn write, and the node would discard that write. Peers that know of the write would then
    // reject the node, even after the bit is restored.
    _ = await Self.terminate(nodes, by: SIGTERM)
    begin()
    var parts: [String] = []
    var damage: [[DamagedBit]] = []
    for node in nodes {
      let backup = "\(cluster.layout.folder)/before-flips-n\(node.number)"
      do {
        let rot = try BitRot.flip(
          below: cluster.layout.directory(of: node.number), of: "", bits: bits, seed: random.next(),
          backup: backup)
        Scratch.remove(backup)
        damage.append(rot.flips.map(DamagedBit.init))
      } catch {
        damage.append([])
        parts.append("n\(node.number): \(error)")
      }
      node.allowExits(
        "bits were flipped in its files", expecting: cluster.expectedExits(under: .flippedBits))
    }
    parts += await start(nodes)
    await hold()
    for (at, node) in nodes.enumerated() {
      parts.append(await repair(node, damage[at]))
    }
    parts += await start(nodes)
    finish()
    return FaultEffect(
      what: "\(bits) bits flipped in files of \(nodeList(victims))", nodes: victims,
      proof: parts.joined(separator: "; "), tookEffect: damage.allSatisfy { $0.count == bits })
  }

  /// Kills the node and restores the flipped bits. Returns a description of the node's reaction and
  /// of the repair.
  private func repair(_ node: ClusterNode, _ damage: [DamagedBit]) async -> String {
    node.checkForExit()
    let reaction =
      node.allowedExitStatus.map { "refused to run (\($0): \(node.lastLogLine))" }
      ?? "kept running despite the flipped bits"
    _ = await node.terminate(by: SIGKILL)
    node.disallowExits()
    let root = cluster.layout.directory(of: node.number) + "/"
    let flips = damage.map { bit in
      let path = bit.flip.file
      let short = path.hasPrefix(root) ? String(path.dropFirst(root.count)) : path
      return "\(short)@\(bit.flip.offset)"
    }
    let restored = damage.count { $0.restore() }
    var text = "bits flipped at \(flips.joined(separator: ", ")); n\(node.number) \(reaction)"
    text += "; \(restored) of \(damage.count) flipped bits restored"
    if restored < damage.count { text += " (the node had overwritten the rest)" }
    return text
  }
}
