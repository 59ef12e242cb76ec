internal import KVBase
internal import KVCommand

/// An earlier state of a group, which is kept while readers have claims on it.
final class SavedView {
  /// A `StateView`, of which each read gets a fork. Several groups may share it. A type parameter
  /// would leave the claims unspecialized, which slows every short scan measurably.
  let view: AnyObject
  let state: PublishedGroup
  let mark: LogIndex
  /// The view's share of `SavedViews.limit`.
  let weight: Int
  var claims: [Claim] = []
  /// The most free disk space that was measured while the view existed.
  var freeBytes: UInt64 = 0

  init(_ view: AnyObject, _ state: PublishedGroup, of keyspace: KeyspaceID) {
    var own = state
    own.parts.removeAll { $0.locks.keyspace != keyspace }
    self.view = view
    self.state = own
    mark = state.cuts.mark(of: keyspace)
    weight = 1 + own.parts.reduce(0) { $0 + $1.bytes } / StateLimits.savedViewBytes
  }

  var position: LogIndex { state.progress.recordVersion }
}

/// The claims and the saved views of one keyspace on one replica. See
/// Sources/Storage/KVState/Cuts/README.md.
///
/// A claim on the current state costs no view until the mark moves. While the keyspace is
/// *contended*, that is likely, so the claim names its reader, who releases it. Otherwise it is
/// only a time, which spares the reader that request.
final class KeyspaceViews {
  let keyspace: KeyspaceID
  /// In ascending order of their positions.
  var saved: [SavedView] = []
  /// The claims on the current state.
  private var waiting: [Claim] = []
  /// The readers that search for a cut, and the number of states that each has recorded.
  private var recording: [(claim: Claim, states: Int)] = []
  /// The mark of the current state, as of the last claim or save.
  private var mark = LogIndex.zero

  init(_ keyspace: KeyspaceID) { self.keyspace = keyspace }

  var weight: Int { saved.reduce(0) { $0 + $1.weight } }

  // MARK: Claims

  /// Claims the current state. Returns whether the reader should release the claim.
  func claim(_ state: PublishedGroup, for reader: CutReader, _ view: inout LazyView)
    throws(StorageError) -> Bool
  {
    mark = state.cuts.mark(of: keyspace)
    if reader.request.savesView {
      try keep(state, &view).claims.add(reader.claim)
      return true
    }
    let isContended =
      state.hasParts(in: keyspace)
      || state.cuts.isMoving(keyspace, atMilliseconds: reader.now.wallMilliseconds)
    waiting.add(isContended ? reader.claim : reader.claim.unnamed)
    return isContended
  }

  /// Renews the reader's claim on a saved view that encloses `position`, and ends its other claims.
  func claimView(at position: LogIndex, for reader: CutReader) -> SavedView? {
    let usable = saved.filter {
      $0.mark <= position && position <= $0.position && $0.claims.contains(where: reader.mayUse)
    }
    guard let found = usable.first(where: { $0.claims.contains(where: reader.owns) }) ?? usable.last
    else { return nil }
    found.claims.add(reader.claim)
    release(reader, except: found)
    return found
  }

  func release(_ reader: CutReader, except kept: SavedView? = nil) {
    for view in saved where view !== kept && view.claims.contains(where: reader.owns) {
      view.claims.removeAll(where: reader.owns)
    }
    saved.removeAll { $0.claims.isEmpty }
    waiting.removeAll(where: reader.owns)
  }

  private func keep(_ state: PublishedGroup, _ view: inout LazyView) throws(StorageError)
    -> SavedView
  {
    if let last = saved.last, last.state.appliedIndex == state.appliedIndex { return last }
    let new = SavedView(try view.get(), state, of: keyspace)
    saved.append(new)
    return new
  }

  // MARK: The search for a cut

  /// At `StateLimits.recordingReaders`, the user's oldest search stops recording.
  func startRecording(_ state: PublishedGroup, for reader: CutReader) {
    guard !CutFault.viewsNotRecorded.isPlanted else { return }
    mark = state.cuts.mark(of: keyspace)
    recording.removeAll { reader.owns($0.claim) }
    let own = recording.indices.filter { recording[$0].claim.user == reader.user }
    if own.count == StateLimits.recordingReaders { recording.remove(at: own[0]) }
    var claim = reader.claim
    claim.until = reader.now.instant + CutLimits.callHold
    recording.append((claim, 0))
  }

  /// Ends the recording, and returns the reader's views. The last one has the current state.
  func list(_ state: PublishedGroup, for reader: CutReader, _ view: inout LazyView)
    throws(StorageError) -> [SavedView]
  {
    recording.removeAll { reader.owns($0.claim) }
    let current = try keep(state, &view)
    // The reader's claims are younger than its read, so each view has all earlier writes.
    let earlier = saved.dropLast().filter {
      $0.claims.contains(where: reader.owns) || CutFault.viewsBelowFloor.isPlanted
    }
    let listed = earlier.prefix(CutLimits.recordedStates) + [current]
    for view in listed { view.claims.add(reader.claim) }
    return Array(listed)
  }

  // MARK: Batches and time

  /// Whether a batch that leaves the mark at `next`, or hides it, would take a state from a reader.
  func needsView(before next: LogIndex?) -> Bool {
    next != mark && !(waiting.isEmpty && recording.isEmpty)
  }

  /// Moves the claims on the current state to a view of it.
  func save(_ state: PublishedGroup, before next: LogIndex?, _ view: inout LazyView)
    throws(StorageError)
  {
    let kept = try keep(state, &view)
    for claim in exchange(&waiting, with: []) { kept.claims.add(claim) }
    for at in recording.indices {
      // A merged claim would hide the view from `list`.
      kept.claims.append(recording[at].claim)
      recording[at].states += 1
    }
    recording.removeAll { $0.states == CutLimits.recordedStates }
    if let next, !recording.isEmpty { mark = next }
  }

  /// Ends the claims whose time is over, and drops the views that may have kept a tenth of the free
  /// disk space from being reclaimed. Returns whether anything remains.
  func expire(now: Instant, freeBytes: UInt64) -> Bool {
    waiting.removeAll { $0.until <= now }
    recording.removeAll { $0.claim.until <= now }
    for view in saved {
      view.claims.removeAll { $0.until <= now }
      view.freeBytes = max(view.freeBytes, freeBytes)
    }
    saved.removeAll { $0.claims.isEmpty || $0.freeBytes - freeBytes > $0.freeBytes / 10 }
    return !saved.isEmpty || !waiting.isEmpty || !recording.isEmpty
  }
}

/// Makes at most one view of the store's current state, for all groups of a request or a batch.
struct LazyView {
  private let make: () throws(StorageError) -> AnyObject
  private var made: AnyObject?

  init(_ make: @escaping () throws(StorageError) -> AnyObject) { self.make = make }

  mutating func get() throws(StorageError) -> AnyObject {
    if let made { return made }
    let view = try make()
    made = view
    return view
  }
}

extension PublishedGroup {
  func hasParts(in keyspace: KeyspaceID) -> Bool {
    parts.contains { $0.locks.keyspace == keyspace }
  }
}
