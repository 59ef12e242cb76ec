package import KVBase

/// A message between replicas of one group. `term` is normally the sender's term. In a pre-vote, it
/// is the term in which the candidate would campaign (dissertation §9.6).
package struct RaftMessage: Hashable, Sendable {
  package var term: Term
  package var body: Body

  package init(term: Term, body: Body) {
    self.term = term
    self.body = body
  }

  package enum Body: Hashable, Sendable {
    case voteRequest(VoteRequest)
    case voteResponse(VoteResponse)
    case append(AppendRequest)
    case appendResponse(AppendResponse)
    case heartbeat(Heartbeat)
    case heartbeatResponse(HeartbeatResponse)
    /// Tells the receiver to campaign immediately and ignore leases, because the leader has revoked
    /// its lease (dissertation §3.10).
    case timeoutNow

    /// Converts an append that has entries into a heartbeat, and leaves other messages unchanged.
    /// The result counts as contact with the leader but acknowledges nothing, as if the entries had
    /// been lost in transit.
    package var withoutEntries: Body {
      guard case .append(let append) = self, !append.entries.isEmpty else { return self }
      return .heartbeat(
        Heartbeat(
          commit: .zero, round: append.round, leaderCommit: .zero, echo: nil))
    }
  }

  package struct VoteRequest: Hashable, Sendable {
    package var isPreVote: Bool
    package var lastIndex: LogIndex
    package var lastTerm: Term
    /// Whether the leader requested this election. If so, voters ignore the leader's lease.
    package var isTransfer: Bool

    package init(isPreVote: Bool, lastIndex: LogIndex, lastTerm: Term, isTransfer: Bool) {
      self.isPreVote = isPreVote
      self.lastIndex = lastIndex
      self.lastTerm = lastTerm
      self.isTransfer = isTransfer
    }
  }

  package struct VoteResponse: Hashable, Sendable {
    package var isPreVote: Bool
    package var granted: Bool

    package init(isPreVote: Bool, granted: Bool) {
      self.isPreVote = isPreVote
      self.granted = granted
    }
  }

  package struct AppendRequest: Hashable, Sendable {
    package var previousIndex: LogIndex
    package var previousTerm: Term
    package var commit: LogIndex
    /// The number of the leader's current heartbeat round. The response echoes it, which confirms
    /// leadership for linearizable reads and the lease.
    package var round: UInt64
    package var entries: [LogEntry]

    package init(
      previousIndex: LogIndex, previousTerm: Term, commit: LogIndex, round: UInt64,
      entries: [LogEntry]
    ) {
      self.previousIndex = previousIndex
      self.previousTerm = previousTerm
      self.commit = commit
      self.round = round
      self.entries = entries
    }
  }

  package struct AppendResponse: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
      /// The follower's log matches the leader's through `match`, and those entries are durable.
      case accepted(match: LogIndex)
      /// The follower has no entry with the request's previous index and term. To guide the
      /// leader's retry, `hint` is the highest index at which the logs may agree, and `hintTerm` is
      /// the follower's term at that index.
      case rejected(previousIndex: LogIndex, hint: LogIndex, hintTerm: Term)
    }
    package var outcome: Outcome
    package var round: UInt64
    package var condition: FollowerCondition

    package init(outcome: Outcome, round: UInt64, condition: FollowerCondition = []) {
      self.outcome = outcome
      self.round = round
      self.condition = condition
    }
  }

  package struct Heartbeat: Hashable, Sendable {
    /// The leader's commit index, capped at the receiver's match index.
    package var commit: LogIndex
    package var round: UInt64
    /// The leader's commit index, even if the receiver lacks those entries. It is used only to
    /// compute the freshness of the receiver's state, and never allows the receiver to apply
    /// entries.
    package var leaderCommit: LogIndex
    /// A timestamp from one of the receiver's heartbeat responses, echoed so that the receiver can
    /// bound its staleness. At that time, the group's commit index was at most `leaderCommit`.
    ///
    /// The leader echoes a timestamp only if a majority has confirmed its leadership since the
    /// timestamp arrived. The value is `nil` if there is no such timestamp, or if earlier leaders
    /// may have committed more than this leader knows.
    package var echo: FollowerStamp?

    package init(
      commit: LogIndex, round: UInt64, leaderCommit: LogIndex? = nil, echo: FollowerStamp? = nil
    ) {
      self.commit = commit
      self.round = round
      self.leaderCommit = leaderCommit ?? commit
      self.echo = echo
    }
  }

  package struct HeartbeatResponse: Hashable, Sendable {
    package var round: UInt64
    package var condition: FollowerCondition
    /// The time of this response on the follower's clock. The leader may echo it in a later
    /// heartbeat, which lets the follower bound its staleness. `nil` unless this responds to a
    /// heartbeat of the current term.
    package var stamp: FollowerStamp?

    package init(round: UInt64, condition: FollowerCondition = [], stamp: FollowerStamp? = nil) {
      self.round = round
      self.condition = condition
      self.stamp = stamp
    }
  }
}
