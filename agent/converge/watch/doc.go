// Package watch reports changes to what the agent manages: files (inotify), units (D-Bus), the nftables table and the
// network (netlink). It uses no CPU while nothing changes.
//
// An event only selects resources to check, so spurious events are harmless. A source that may have missed events, after a
// queue overflow or a reconnect, requests a full check. An unavailable source is retried at least once a minute; meanwhile
// the periodic full check finds the drift.
package watch

//test:run race
