package console

import (
	"net/url"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/lists"
)

// failureView is a failure and the link to its unit's logs.
type failureView struct {
	*provisionrv1.SlotFailure
	// Logs is empty if the failure names no unit, or the caller may not read logs.
	Logs string
	// Command is the CLI command that the failure suggests. It is empty if the page has a link that does the same.
	Command string
}

// omitCommandIfLinked clears v.Command if one of the links does the same, and returns v. v may be nil.
func (v *failureView) omitCommandIfLinked(links ...[]link) *failureView {
	if v != nil && hasButton(v.Command, links) {
		v.Command = ""
	}
	return v
}

// describeFailure prepares a failure for display, or returns nil if there is none. machine is a slot name or an ID.
func (r *request) describeFailure(pool, machine string, f *provisionrv1.SlotFailure) *failureView {
	if f.GetFailure() == nil {
		return nil
	}
	v := &failureView{SlotFailure: f, Logs: r.logsOf(pool, machine, unitOf(f.GetFailure())), Command: f.GetFailure().GetCommand()}
	logsAreLinked := v.Logs != "" && isSubcommand(v.Command, "logs")
	// `provisionr why` is always redundant, because every failure is shown on its machine's page or with a link to that page.
	if isSubcommand(v.Command, "why") || logsAreLinked {
		v.Command = ""
	}
	return v
}

// failureOn is describeFailure for the machine's own page, where the machine's name is omitted.
func (r *request) failureOn(m *provisionrv1.Machine, f *provisionrv1.Failure) *failureView {
	return r.describeFailure(m.GetSpec().GetPool(), nameOf(m), findings.OnSlot("", f))
}

// logsOf returns the URL of a unit's logs on a machine, or "" if either is unknown or the caller may not read them.
func (r *request) logsOf(pool, machine, unit string) string {
	if machine == "" || unit == "" || !r.may(provisionrv1.MachineService_Exec_FullMethodName, pool) {
		return ""
	}
	return "/machines/" + url.PathEscape(machine) + logsPath(unit)
}

// logsPath returns the URL of a unit's logs, relative to the page of a pool or machine. For a timer, it uses the service that the timer
// starts.
func logsPath(unit string) string {
	if name, ok := strings.CutSuffix(unit, ".timer"); ok {
		unit = name + ".service"
	}
	return "/logs?unit=" + url.QueryEscape(unit)
}

// unitOf returns the systemd unit that a failure is about, or "": the subject "service/nginx.service" gives "nginx.service". A subject
// without a unit suffix is not a unit.
func unitOf(f *provisionrv1.Failure) string {
	if kind, name, _ := strings.Cut(f.GetSubject(), "/"); kind == "service" && name == spec.UnitName(name) {
		return name
	}
	return ""
}

// withoutButtons filters out the suggested commands for which the page has an equivalent link.
func withoutButtons(remedies []*provisionrv1.Remedy, links ...[]link) []*provisionrv1.Remedy {
	return lists.Filter(remedies, func(remedy *provisionrv1.Remedy) bool { return !hasButton(remedy.GetCommand(), links) })
}

// hasButton reports whether one of the links, judged by its text, does the same as a CLI command.
func hasButton(command string, links [][]link) bool {
	verbs := map[string]string{
		"Pause": "rollout pause", "Resume": "rollout resume", "Undo": "rollout undo", "Rollout": "rollout status", "Edit": "apply -f FILE",
		"Machines": "describe machine", "Reboot": "machine reboot", "Replace": "machine replace", "Release": "machine release",
		"Logs": "logs", "Console": "console",
	}
	return !strings.HasSuffix(command, " --all") &&
		slices.ContainsFunc(slices.Concat(links...), func(l link) bool { return isSubcommand(command, verbs[l.Text]) })
}

// isSubcommand reports whether command invokes the CLI's subcommand verb, such as "rollout pause".
func isSubcommand(command, verb string) bool {
	return strings.HasPrefix(command+" ", "provisionr "+verb+" ")
}
