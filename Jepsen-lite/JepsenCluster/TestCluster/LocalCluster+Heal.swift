internal import JepsenFaults
package import JepsenHistory
internal import JepsenSupport

extension LocalCluster {
  /// Ends all remaining faults, restarts the nodes that are down, and waits until the cluster is
  /// healthy.
  ///
  /// - Returns: A verdict named "heals". It is invalid and describes the problem if the cluster did
  ///   not recover.
  package func heal() async -> Verdict {
    linkRules.removeAllLayers()
    for node in nodes {
      node.faults?.heal()
      node.resume()
      node.checkForExit()
      node.disallowExits()
    }
    let began = ContinuousClock.now
    var problems: [String] = []
    for node in nodes where !node.isRunning {
      do {
        try await launch(node)
      } catch {
        problems.append("can't start n\(node.number): \(error)")
      }
    }
    let wait = ClusterWait(Self.healthTimeout, stalls)
    let trouble = await wait.poll(healthProblem) { $0 == nil }
    let elapsed = Tenths.text((ContinuousClock.now - began) / .seconds(1))
    if let trouble { problems.append(trouble) }
    let method = "querying every node directly, bypassing the proxies"
    guard problems.isEmpty else {
      let verdict = Verdict(
        "heals", .invalid, method: method,
        text: "the cluster had not recovered \(elapsed) s after the final healing: "
          + problems.joined(separator: "; "))
      return wait.conclude(verdict)
    }
    return Verdict(
      "heals", .passed, method: method,
      text: "all \(present.count) nodes were serving within \(elapsed) s after the final healing")
  }
}
