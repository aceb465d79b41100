// Package delivery reads the events that record whether notices reached their targets.
package delivery

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The reasons of those events. Their message is "TARGET: KEY", followed by NotDelivered and the error in a failure.
const (
	Sent         = "NoticeSent"
	Failed       = "NoticeFailed"
	NotDelivered = "; not delivered: "
)

const (
	// Repeat is how often the leader repeats a warning.
	Repeat = 24 * time.Hour
	// failingFor is how long a target counts as failing after a notice was given up. One that is still configured gets the daily
	// warning about itself within that time, which renews the failure or ends it.
	failingFor = Repeat + 2*time.Hour
)

// Recorded returns the target and the key of an event that records a delivery, and empty strings for any other.
func Recorded(e *provisionrv1.Event) (target, key string) {
	if e.GetReason() != Sent && e.GetReason() != Failed {
		return "", ""
	}
	if e.GetNoticeTarget() != "" {
		return e.GetNoticeTarget(), e.GetNoticeKey()
	}
	// What was recorded below feature level 7 has them only in its message.
	message, _, _ := strings.Cut(e.GetMessage(), NotDelivered)
	target, key, _ = strings.Cut(message, ": ")
	return target, key
}

// FailingTarget is a target that has not accepted its latest notice.
type FailingTarget struct {
	Target string
	// Latest names that notice and the error.
	Latest string
	// Since is when the first notice in a row was given up.
	Since *timestamppb.Timestamp
}

// FailingTargets returns the failing targets by name, given events in their order.
func FailingTargets(events iter.Seq[*provisionrv1.Event], now time.Time) []FailingTarget {
	failing := map[string]FailingTarget{}
	for e := range events {
		target, _ := Recorded(e)
		if e.GetReason() == Failed && now.Sub(e.GetTime().AsTime()) < failingFor {
			failing[target] = FailingTarget{target, strings.TrimPrefix(e.GetMessage(), target+": "), cmp.Or(failing[target].Since, e.GetTime())}
		} else if target != "" {
			delete(failing, target)
		}
	}
	return slices.SortedFunc(maps.Values(failing), func(a, b FailingTarget) int { return cmp.Compare(a.Target, b.Target) })
}
