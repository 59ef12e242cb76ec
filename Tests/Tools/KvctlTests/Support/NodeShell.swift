import Foundation
import TestSupport
import Testing

/// Runs scripts that use `kvctl` and a real node, in a temporary folder.
final class NodeShell: Sendable {
  private let temporary: TemporaryDirectory

  var folder: URL { temporary.url }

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

  init() throws { temporary = try TemporaryDirectory() }

  func run(_ script: String) throws {
    let environment = [
      "KVCTL_TIMEOUT": "30s", "KVCTL_ENDPOINTS": "127.0.0.1:\(try LoopbackSocket.freePort())",
    ]
    let result = try TestProgram.bash(
      ["-c", Self.prelude + script], environment: environment, in: temporary.path
    ).run()
    #expect(result.code == 0, "\(result.text)")
  }
}
