// Package expiry decides when to warn about a key or certificate that Provisionr does not renew.
//
// Its input may be a secret, so its results quote nothing from a file but a date.
package expiry

import "time"

// Notice is how long before an expiry the warning begins.
const Notice = 30 * 24 * time.Hour

// Deadline is when a key or certificate stops working. The zero value means that no such time is known.
type Deadline struct {
	// What names the key or certificate within its file, such as "certificate 2 of 3".
	What string
	At   time.Time
	// Notice is how long before At the warning begins.
	Notice time.Duration
}

// Due reports whether it is time to warn. It stays true after the expiry.
func (d Deadline) Due(now time.Time) bool {
	return !d.At.IsZero() && d.At.Sub(now) < d.Notice
}

// Describe returns a sentence that changes only once, when the deadline passes.
func (d Deadline) Describe(now time.Time) string {
	verb := " expires on "
	if now.After(d.At) {
		verb = " expired on "
	}
	return d.What + verb + d.At.UTC().Format("2006-01-02 at 15:04 UTC")
}

// Line formats a complete warning as one line. Agents and servers both use it, so that their texts are identical and a warning is
// announced only once.
func Line(subject, description, remedy string) string {
	return subject + ": " + description + "; " + remedy
}
