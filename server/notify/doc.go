// Package notify sends notifications to webhooks and mail addresses: about rollouts that are halted or need approval, about silent
// machines, about expiring credentials and unhealthy servers, and for workflow runs.
//
// Delivery is at least once. The leader records an event after a target has accepted a notification, so a new leader does not
// repeat it, and a crash in between repeats it rather than losing it. A target that fails is tried five times; giving up is an event too.
package notify
