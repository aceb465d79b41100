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
	// Command is the failure's, unless the page has a link that does the same.
	Command string
}

// beside drops the command if one of the links carries it out. It accepts nil.
func (v *failureView) beside(links ...[]link) *failureView {
	if v != nil && hasButton(v.Command, links) {
		v.Command = ""
	}
	return v
}

// describeFailure returns nil for nil. The machine is a slot or an ID.
func (r *request) describeFailure(pool, machine string, f *provisionrv1.SlotFailure) *failureView {
	if f.GetFailure() == nil {
		return nil
	}
	v := &failureView{f, r.logsOf(pool, machine, unitOf(f.GetFailure())), f.GetFailure().GetCommand()}
	// Every failure is shown on its machine's page, or with a link to it.
	if runs(v.Command, "why") || v.Logs != "" && runs(v.Command, "logs") {
		v.Command = ""
	}
	return v
}

// failureOn describes a failure on the page of its machine, which need not be named.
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

// logsPath leads from a pool or machine to the logs of a unit. Those of a timer are its job's.
func logsPath(unit string) string {
	if name, ok := strings.CutSuffix(unit, ".timer"); ok {
		unit = name + ".service"
	}
	return "/logs?unit=" + url.QueryEscape(unit)
}

// unitOf returns the systemd unit that is the subject of a failure, if any. Other subjects of the kind service have no suffix.
func unitOf(f *provisionrv1.Failure) string {
	if kind, name, _ := strings.Cut(f.GetSubject(), "/"); kind == "service" && name == spec.UnitName(name) {
		return name
	}
	return ""
}

// withoutButtons returns the remedies that none of a page's links carries out.
func withoutButtons(remedies []*provisionrv1.Remedy, links ...[]link) []*provisionrv1.Remedy {
	return lists.Filter(remedies, func(remedy *provisionrv1.Remedy) bool { return !hasButton(remedy.GetCommand(), links) })
}

func hasButton(command string, links [][]link) bool {
	verbs := map[string]string{
		"Pause": "rollout pause", "Resume": "rollout resume", "Undo": "rollout undo", "Rollout": "rollout status", "Edit": "apply -f FILE",
		"Machines": "describe machine", "Reboot": "machine reboot", "Replace": "machine replace", "Release": "machine release",
		"Logs": "logs", "Console": "console",
	}
	return !strings.HasSuffix(command, " --all") &&
		slices.ContainsFunc(slices.Concat(links...), func(l link) bool { return runs(command, verbs[l.Text]) })
}

// runs reports whether a command of the CLI begins with a verb.
func runs(command, verb string) bool { return strings.HasPrefix(command+" ", "provisionr "+verb+" ") }
