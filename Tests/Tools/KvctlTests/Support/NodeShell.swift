import Foundation
import Testing

/// Runs scripts that use `kvctl` and a real node, in a temporary folder.
final class NodeShell: Sendable {
  let folder = FileManager.default.temporaryDirectory.appending(path: "node-\(UUID())")

  let programs = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    .deletingLastPathComponent()

  /// `start DIR [FLAG...]` replaces the running node. `exits CODE COMMAND...` checks an exit code,
  /// and `has TEXT COMMAND...` checks the output of a successful command.
  private static let prelude = #"""
    set -euo pipefail
    trap 'echo "failed: $BASH_COMMAND" >&2' ERR
    stop() { if [ -n "${node:-}" ]; then kill $node; wait $node; node=; fi; }
    trap stop EXIT
    start() {
      stop
      kvnode --id 1 --listen $KVCTL_ENDPOINTS --partitions ${partitions:-1} \
        --data-dir "$@" >log 2>&1 &
      node=$!
      until grep -qs 'listening on' log; do kill -0 $node; sleep 0.02; done
      rm log
    }
    exits() {
      local code=0
      "${@:2}" >out 2>&1 || code=$?
      [ $code = $1 ] || { echo "exit code $code instead of $1: ${*:2}"; cat out; exit 1; }
    }
    saw() { grep -qF -- "$1" out || { echo "missing: $1"; cat out; exit 1; }; }
    has() { exits 0 "${@:2}"; saw "$1"; }
    with() { KVCTL_TOKEN=$1 kvctl "${@:2}"; }

    """#

  init() throws {
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(at: folder) }

  func freePort() throws -> UInt16 {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = in_addr_t(0x7f00_0001).bigEndian
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let status = unsafe withUnsafeMutablePointer(to: &address) {
      unsafe $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe bind(descriptor, $0, length) | getsockname(descriptor, $0, &length)
      }
    }
    try #require(status == 0)
    return UInt16(bigEndian: address.sin_port)
  }

  func run(_ script: String) throws {
    let (process, pipe) = (Process(), Pipe())
    process.executableURL = URL(filePath: "/bin/bash")
    process.arguments = ["-c", Self.prelude + script]
    process.currentDirectoryURL = folder
    process.environment = [
      "PATH": "\(programs.path):/usr/bin:/bin", "KVCTL_TIMEOUT": "30s",
      "KVCTL_ENDPOINTS": "127.0.0.1:\(try freePort())",
    ]
    (process.standardOutput, process.standardError) = (pipe, pipe)
    try process.run()
    let output = String(decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
    process.waitUntilExit()
    #expect(process.terminationStatus == 0, "\(output)")
  }
}
