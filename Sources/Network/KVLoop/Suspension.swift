/// Suspends a task of an event loop until the continuation that `register` receives is resumed. It
/// returns at once if `isNeeded` is false. The condition can be true again when the task continues.
///
/// Other jobs of the loop can run between a call of `withCheckedContinuation` and its closure. The
/// condition is therefore checked again in the closure, or the task could miss its wake-up.
package func suspendTask(
  if isNeeded: @autoclosure () -> Bool, _ register: (CheckedContinuation<Void, Never>) -> Void
) async {
  guard isNeeded() else { return }
  await withCheckedContinuation { isNeeded() ? register($0) : $0.resume() }
}
