package import JepsenNetwork
internal import KVBase

/// A directed link between any two endpoints.
package struct Link: Hashable, Sendable {
  package var from: Endpoint
  package var to: Endpoint

  package init(from: Endpoint, to: Endpoint) {
    self.from = from
    self.to = to
  }

  /// Returns the links between the clients and one node, in both directions.
  package static func clients(_ node: Int) -> [Link] {
    [Link(from: .clients, to: .node(node)), Link(from: .node(node), to: .clients)]
  }

  package var name: String { "\(Self.name(from))→\(Self.name(to))" }

  private static func name(_ endpoint: Endpoint) -> String {
    switch endpoint {
    case .node(let number): "n\(number)"
    case .clients: "clients"
    case .clientsBeside(let number): "clients at n\(number)"
    }
  }
}

extension LinkRule {
  /// The variant of a node's link rule that applies to clients co-located with that node. Cuts and
  /// delays still apply, but frames are not duplicated, reordered or corrupted. Only nodes tolerate
  /// duplicated and reordered frames.
  var forClients: LinkRule {
    var rule = self
    rule.duplicatePerThousand = 0
    rule.reorderPerThousand = 0
    rule.flipPerThousand = 0
    return rule
  }

  /// Combines the rules of two faults on the same link, taking the more severe value of each
  /// setting.
  func combined(_ other: LinkRule) -> LinkRule {
    var both = self
    both.isCut = isCut || other.isCut
    both.resets = resets || other.resets
    both.delayNanoseconds = max(delayNanoseconds, other.delayNanoseconds)
    both.jitterNanoseconds = max(jitterNanoseconds, other.jitterNanoseconds)
    if other.bytesPerSecond > 0 {
      both.bytesPerSecond =
        bytesPerSecond > 0 ? min(bytesPerSecond, other.bytesPerSecond) : other.bytesPerSecond
    }
    both.duplicatePerThousand = max(duplicatePerThousand, other.duplicatePerThousand)
    both.reorderPerThousand = max(reorderPerThousand, other.reorderPerThousand)
    both.flipPerThousand = max(flipPerThousand, other.flipPerThousand)
    return both
  }
}

/// The fault rules of all links. Each fault adds its own layer of rules and later removes only that
/// layer, so faults can overlap.
package final class LinkRuleStack: Sendable {
  private struct Layer {
    var token: Int
    var rules: [Link: LinkRule]
  }

  private struct State {
    var layers: [Layer] = []
    var nextToken = 1
  }

  private let state = Locked(State())
  private let apply: @Sendable (LinkRule, Link) -> Void
  private let count: @Sendable (Link) -> LinkCounters

  init(
    apply: @escaping @Sendable (LinkRule, Link) -> Void,
    count: @escaping @Sendable (Link) -> LinkCounters
  ) {
    self.apply = apply
    self.count = count
  }

  /// Adds a layer of rules. Returns a token for replacing or removing the layer.
  package func addLayer(_ rules: [Link: LinkRule]) -> Int {
    state.withLock { state in
      let token = state.nextToken
      state.nextToken += 1
      state.layers.append(Layer(token: token, rules: rules))
      update(Array(rules.keys), state)
      return token
    }
  }

  /// Replaces the rules of an existing layer.
  package func replace(_ token: Int, with rules: [Link: LinkRule]) {
    state.withLock { state in
      guard let at = state.layers.firstIndex(where: { $0.token == token }) else { return }
      let touched = Set(state.layers[at].rules.keys).union(rules.keys)
      state.layers[at].rules = rules
      update(Array(touched), state)
    }
  }

  package func removeLayer(_ token: Int) {
    state.withLock { state in
      guard let at = state.layers.firstIndex(where: { $0.token == token }) else { return }
      let layer = state.layers.remove(at: at)
      update(Array(layer.rules.keys), state)
    }
  }

  func removeAllLayers() {
    state.withLock { state in
      let touched = Set(state.layers.flatMap { $0.rules.keys })
      state.layers = []
      update(Array(touched), state)
    }
  }

  package func rule(_ link: Link) -> LinkRule { state.withLock { Self.rule(link, $0) } }

  package func counters(_ link: Link) -> LinkCounters { count(link) }

  private static func rule(_ link: Link, _ state: State) -> LinkRule {
    state.layers.reduce(.open) { rule, layer in layer.rules[link].map { rule.combined($0) } ?? rule
    }
  }

  private func update(_ links: [Link], _ state: State) {
    for link in links { apply(Self.rule(link, state), link) }
  }
}
