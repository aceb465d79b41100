// Package auditwords turns the records of an audit trail into readable descriptions of what users did, such as "scaled pool web to 3".
package auditwords

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxGap is the longest time between two calls that are merged into one action.
const maxGap = 5 * time.Minute

// The outcome of a record is one of these, or the kind of an error.
const (
	ok      = "ok"
	started = "started"
	failed  = "failed"
)

// Action is one operation as the user sees it, which may consist of several API calls and audit records.
type Action struct {
	// Words is a sentence without its subject, such as "scaled pool web to 3". Commands are in backquotes.
	Words string
	// Outcome is ok, failed, the kind of an error, or started if no end is recorded.
	Outcome string
	// Records are oldest first.
	Records []*provisionrv1.AuditRecord

	// target contains the call's arguments.
	target target
	// machines lists the machines of all merged calls.
	machines []string
}

// Actions groups records into actions. It merges the start and end records of each call, the steps of a file copy, and a caller's
// successive reads of the same data. One page of logs, for example, makes several calls on each machine. Records and actions are both
// ordered oldest first.
func Actions(records []*provisionrv1.AuditRecord) (actions []*Action) {
	for _, a := range joinCopies(groupByCall(records)) {
		if a.target.logs && (a.Outcome == string(errs.Canceled) || a.Outcome == started) {
			a.Outcome = ok // Following logs normally ends with the reader cancelling.
		}
		if n := len(actions); n > 0 && actions[n-1].continuedBy(a) {
			last := actions[n-1]
			last.Records = append(last.Records, a.Records...)
			last.machines = append(last.machines, a.machines...)
		} else {
			actions = append(actions, a)
		}
	}
	for _, a := range actions {
		slices.SortStableFunc(a.Records, func(x, y *provisionrv1.AuditRecord) int { return x.GetTime().AsTime().Compare(y.GetTime().AsTime()) })
		a.describe()
	}
	return actions
}

// issuedCredential matches the field "issued" of a target. Only a call's end record has it, so it is ignored when records are paired.
var issuedCredential = regexp.MustCompile(`(^| )issued=[^\s"]+$`)

// groupByCall returns an action for each API call, pairing each start record with its end record.
func groupByCall(records []*provisionrv1.AuditRecord) (actions []*Action) {
	type call struct{ credential, remote, method, target string }
	open := map[call][]*Action{}
	for _, r := range records {
		_, target := cutFailed(r)
		key := call{r.GetCredential(), r.GetRemote(), r.GetMethod(), issuedCredential.ReplaceAllString(target, "")}
		// This record ends a call. If several identical calls are open, it is paired with the oldest.
		if streams := open[key]; len(streams) > 0 && r.GetOutcome() != started {
			oldest := streams[0]
			oldest.target = parseTarget(target)
			oldest.Records = append(oldest.Records, r)
			oldest.Outcome = r.GetOutcome()
			open[key] = streams[1:]
			continue
		}
		a := &Action{Outcome: r.GetOutcome(), Records: []*provisionrv1.AuditRecord{r}, target: parseTarget(target)}
		a.machines = []string{a.target.fields["machines"]}
		if a.Outcome == started {
			open[key] = append(open[key], a)
		}
		actions = append(actions, a)
	}
	return actions
}

// cutFailed splits a record's target of the form "failed=MACHINES REST" into the machines on which the call failed, if any, and the
// rest.
func cutFailed(r *provisionrv1.AuditRecord) (where, target string) {
	target, found := strings.CutPrefix(r.GetTarget(), "failed=")
	if found {
		where, target, _ = strings.Cut(target, " ")
	}
	return where, target
}

// joinCopies merges the steps of each file copy into one action, even if unrelated calls lie between them.
func joinCopies(calls []*Action) (actions []*Action) {
	type transfer struct{ credential, caller, machines, path, name, id string }
	open := map[transfer]*Action{}
	for _, a := range calls {
		r, step := a.Records[0], a.target.step
		key := transfer{r.GetCredential(), r.GetCaller().GetName(), a.target.fields["machines"], step.Path, step.Name, step.ID}
		first := open[key]
		// The call does not continue a copy. If it is a step of a copy, it begins a new one.
		if first == nil || !first.acceptsCopyStep(a) {
			actions = append(actions, a)
			if step.Kind != "" {
				open[key] = a
			}
			continue
		}
		first.Records = append(first.Records, a.Records...)
		// The clean-up ends the copy, and changes neither its description nor its outcome.
		if step.Kind == "clean" {
			delete(open, key)
		} else {
			first.target.step = step
			first.target.fetched = step.Kind == "read"
			if first.Outcome != failed {
				first.Outcome = a.Outcome
			}
		}
	}
	return actions
}

// acceptsCopyStep reports whether next can be the next step of the file copy a. A step that repeats a finished copy becomes a separate
// action.
func (a *Action) acceptsCopyStep(next *Action) bool {
	last, kind := a.target.step.Kind, next.target.step.Kind
	pause := next.Records[0].GetTime().AsTime().Sub(a.Records[len(a.Records)-1].GetTime().AsTime())
	stillUploading := last == "part"
	endsUpload := last == "commit" && kind == "clean"
	endsDownload := last == "mode" && kind == "read"
	return pause <= maxGap && (stillUploading || endsUpload || endsDownload)
}

// Mentions reports whether text occurs in the action's description or records, ignoring case and backquotes.
func (a *Action) Mentions(text string) bool {
	plain := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, "`", "")) }
	text = plain(text)
	return strings.Contains(plain(a.Words), text) || slices.ContainsFunc(a.Records, func(r *provisionrv1.AuditRecord) bool {
		return strings.Contains(plain(r.GetTarget()+"\n"+r.GetCredential()+"\n"+r.GetRemote()), text)
	})
}

// continuedBy reports whether next is a read of the same logs or the same list, by the same caller, shortly after a.
func (a *Action) continuedBy(next *Action) bool {
	x, y := a.Records[len(a.Records)-1], next.Records[0]
	sameCaller := x.GetCredential() == y.GetCredential() && x.GetCaller().GetName() == y.GetCaller().GetName()
	if !sameCaller || a.Outcome != next.Outcome || y.GetTime().AsTime().Sub(x.GetTime().AsTime()) > maxGap {
		return false
	}
	if a.target.logs && next.target.logs {
		// A call with journalctl's --field lists the values of a field, and belongs to the same reading whatever its units are.
		return a.target.fields["units"] == next.target.fields["units"] || strings.Contains(y.GetTarget(), `"--field=`)
	}
	return strings.Contains(x.GetMethod(), "/List") && x.GetMethod() == y.GetMethod() && x.GetTarget() == y.GetTarget()
}

// describe sets a.Words.
func (a *Action) describe() {
	if len(a.machines) > 1 {
		a.target.fields["machines"] = spaceAfterCommas(fold.Names(a.machines))
	}
	first := a.Records[0]
	phrase := a.target.phrase(first)
	// A call that started and then ended with an error has still had its effect, unless the request itself was rejected.
	rejected := slices.Contains([]errs.Kind{errs.Invalid, errs.NotFound, errs.Unsupported}, errs.Kind(a.Outcome))
	interrupted := first.GetOutcome() == started && !rejected
	switch {
	case a.target.fields["dry_run"] == "true":
		a.Words = "asked what it would take to " + phrase
	case a.Outcome == failed && (a.target.logs || a.target.step.Kind != ""):
		a.Words = "tried to " + phrase
	case a.Outcome == failed:
		where, _ := cutFailed(a.Records[len(a.Records)-1])
		a.Words = pastTense(phrase) + ", which failed on " + spaceAfterCommas(where)
	case a.Outcome == ok, a.Outcome == started, interrupted, first.GetMethod() == "":
		a.Words = pastTense(phrase)
	default:
		a.Words = "tried to " + phrase
	}
}
