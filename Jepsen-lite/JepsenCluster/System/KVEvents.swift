internal import JepsenSupport
internal import KVBase

/// Checks the role changes and commits in the nodes' `--events` files against two Raft guarantees:
/// at most one leader per term, and a commit index that does not decrease between role changes.
struct KVEvents {
  private struct GroupTerm: Hashable {
    var group: Int
    var term: Int
  }

  private struct Commit {
    var index: Int
    /// Whether the node has logged a role change since this commit. A restarted node logs its role
    /// and starts from a lower commit index, so a lower index is allowed after a role change.
    var hasNewRole: Bool
  }

  private var leaders: [GroupTerm: Int] = [:]
  private var events = 0
  private var commits = 0
  private var twoLeaders: String?
  private var backwards: String?
  private var nodesWithoutEvents: [Int] = []

  init() {}

  mutating func read(_ path: String, node: Int) {
    var last: [Int: Commit] = [:]
    let before = events
    LineReader.read(path) { line in
      guard let event = try? JSON(parsing: line), let group = event["group"]?.integer else {
        return
      }
      switch event["event"]?.text {
      case "role":
        events += 1
        last[group]?.hasNewRole = true
        guard event["role"]?.text == "leader", let term = event["term"]?.integer else { return }
        let key = GroupTerm(group: group, term: term)
        if let other = leaders[key], other != node, twoLeaders == nil {
          twoLeaders = "nodes \(other) and \(node) both led group \(group) in term \(term)"
        }
        leaders[key] = node
      case "committed":
        guard let index = event["index"]?.integer else { return }
        events += 1
        commits += 1
        if let earlier = last[group], index < earlier.index, !earlier.hasNewRole {
          backwards =
            backwards
            ?? "node \(node), group \(group): commit index fell from \(earlier.index) to \(index)"
        }
        last[group] = Commit(index: index, hasNewRole: false)
      default: break
      }
    }
    if events == before { nodesWithoutEvents.append(node) }
  }

  var inspections: [Inspection] {
    let couldCheck = nodesWithoutEvents.isEmpty
    let silent =
      "can't check: no events were logged by "
      + nodeList(nodesWithoutEvents)
    return [
      Inspection(
        "at most one leader a term", isPassed: twoLeaders == nil && couldCheck,
        couldCheck: couldCheck || twoLeaders != nil,
        text: twoLeaders
          ?? (couldCheck
            ? "\(leaders.count) leaders elected, and no group had two in one term" : silent)),
      Inspection(
        "commits only rise", isPassed: backwards == nil && couldCheck,
        couldCheck: couldCheck || backwards != nil,
        text: backwards
          ?? (couldCheck ? "the commit index never decreased in \(commits) commits" : silent)),
    ]
  }
}
