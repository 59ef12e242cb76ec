package import KVBase
package import KVCommand

/// A request for a cut, as the apply thread sees it when it takes the state for the read.
package struct CutReader: Sendable {
  package let request: CutRequest
  let user: UInt32
  let now: Now

  /// The limit on saved views is divided fairly among the values of `user`.
  package init(_ request: CutRequest, user: UInt32, now: Now) {
    self.request = request
    self.user = user
    self.now = now
  }

  var claim: Claim {
    Claim(
      reader: request.reader, user: user, until: now.instant + request.hold.duration,
      wasUsed: request.step.namesPosition)
  }

  func owns(_ claim: Claim) -> Bool { claim.user == user && isNamed(in: claim) }

  /// Another user's view may have records from before this user's grant, so only a page token of
  /// that user gives access to it.
  func mayUse(_ claim: Claim) -> Bool { claim.user == user || isNamed(in: claim) }

  private func isNamed(in claim: Claim) -> Bool {
    claim.reader == request.reader && claim.reader != Claim.anyReader
  }
}

/// A reader's interest in one state of a keyspace.
struct Claim: Sendable {
  /// Stands for several readers of a user. Only time ends such a claim.
  static var anyReader: UInt64 { 0 }

  var reader: UInt64
  let user: UInt32
  var until: Instant
  /// Whether a later request of the reader has named the state.
  var wasUsed: Bool

  var unnamed: Claim { Claim(reader: Self.anyReader, user: user, until: until, wasUsed: wasUsed) }
}

extension [Claim] {
  /// Beyond `StateLimits.namedClaims`, a claim is merged with the user's other further ones.
  mutating func add(_ claim: Claim) {
    if let at = firstIndex(where: { $0.reader == claim.reader && $0.user == claim.user }) {
      self[at].until = Swift.max(self[at].until, claim.until)
      self[at].wasUsed = self[at].wasUsed || claim.wasUsed
    } else if count < StateLimits.namedClaims || claim.reader == Claim.anyReader {
      append(claim)
    } else {
      add(claim.unnamed)
    }
  }
}
