internal import KVBase

/// The planted faults of pub/sub. A test's fault is not visible on the threads of a port, so the
/// code asks for these when the port is created.
package enum PubSubFault: String, PlantedFault {
  case messageBeforeConfirmation = "a subscription gets messages before it is confirmed"
  case publishOvertakesSubscribe = "a message overtakes a subscription that its node has accepted"
  case publishOvertakesUnreadSubscribe = "a message overtakes a subscription on a busy event loop"
  case messageAfterUnsubscribe = "a subscription gets messages after its end is confirmed"
}
