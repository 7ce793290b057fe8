//! Keyspace notifications, published to this node's subscribers.

use pycluster_config::EventClass;

use super::Server;

impl Server {
    /// Publishes a keyspace event if its class is enabled.
    #[inline]
    pub(super) fn notify(&mut self, db: usize, class: EventClass, event: &str, key: &[u8]) {
        if self.changes.is_class_published(class) {
            self.publish_event(db, event, key);
        }
    }

    #[cold]
    fn publish_event(&mut self, db: usize, event: &str, key: &[u8]) {
        let flags = self.config.notify_keyspace_events;
        if flags.contains(EventClass::KEYSPACE) {
            let channel = [format!("__keyspace@{db}__:").as_bytes(), key].concat();
            self.send_message(&channel, event.as_bytes(), None);
        }
        if flags.contains(EventClass::KEYEVENT) {
            self.send_message(format!("__keyevent@{db}__:{event}").as_bytes(), key, None);
        }
    }
}
