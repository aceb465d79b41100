package user

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/trials"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// proveSudo fails the verdict on the accounts if sudo does not give one of them what the manifest does. A later rule in sudoers(5)
// overrides the agent's, and PAM may refuse the account.
func proveSudo(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
	if v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	var all []trials.Trial
	var inputs string
	reader := accounts.NewReader(p.Host)
	for _, want := range p.State.Pool.GetUsers() {
		if want.Absent || !want.Admin && len(want.Sudo) == 0 {
			continue
		}
		if inputs == "" {
			inputs = trials.Stamp(p.Host, append(trials.AccountFiles(), "/etc/sudo*", sudoersDir+"/*", "/usr/bin/sudo")...)
		}
		all = append(all, trials.Trial{Name: want.Name, Inputs: inputs, Run: func(ctx context.Context) trials.Result {
			return trySudo(ctx, p.Host, reader, want)
		}})
	}
	problems, untested := trials.Run(ctx, p, "sudo-rules", all)
	if len(problems) > 0 {
		return prove.Mismatch("the listed accounts can use sudo", problems, "run `sudo -ll -U ACCOUNT` on the machine: the last matching rule decides")
	}
	return v.Advising("not tested", untested, "try sudo yourself")
}

// trySudo runs true(1) through sudo as an admin. For any other account it runs nothing, and reads the list of its rules.
func trySudo(ctx context.Context, h *host.Host, reader *accounts.Reader, want *agentv1.User) trials.Result {
	untested := func(why string) trials.Result {
		return trials.Result{Untested: "sudo for " + want.Name + " (" + prove.FirstLine(why) + ")"}
	}
	db, err := reader.Load()
	if err != nil {
		return untested(err.Error())
	}
	u, _ := db.User(want.Name)
	request := "-ll"
	if want.Admin {
		request = "/bin/true"
	}
	r, err := h.Commands.Run(ctx, host.Command{Path: "setpriv", Timeout: accountTimeout, Args: []string{
		"--reuid", want.Name, "--regid", strconv.Itoa(u.GID), "--init-groups", "sudo", "--non-interactive", request,
	}})
	switch said := command.Tail(r); {
	case err != nil:
		return untested(err.Error())
	case r.Exit == 0:
		for _, granted := range want.Sudo {
			if rule := overridingRule(string(r.Stdout), granted); rule != "" {
				return trials.Result{Problem: fmt.Sprintf("account %s cannot run %q without a password: a later rule for %q decides", want.Name, granted, rule)}
			}
		}
		return trials.Result{}
	// With requiretty, sudo works in a terminal.
	case strings.Contains(said, "must have a tty"), strings.HasPrefix(said, "setpriv:"):
		return untested(said)
	default:
		return trials.Result{Problem: "account " + want.Name + " cannot use sudo: " + said}
	}
}

// runsAsRoot matches an entry in the output of `sudo -ll` that applies to commands which are run as root.
var runsAsRoot = regexp.MustCompile(`(?m)RunAsUsers: (.*, )?(ALL|root)(,|$)`)

// overridingRule returns the rule in the output of `sudo -ll` that forbids a granted command or asks for a password, or "". The last
// matching rule decides. sudo names it only from version 1.9.15 on, and the command itself must not be run.
func overridingRule(list, granted string) string {
	program, arguments, _ := strings.Cut(granted, " ")
	entries := strings.Split(list, "Sudoers entry:")
	defaults := entries[0]
	for _, entry := range slices.Backward(entries[1:]) {
		settings, rules, _ := strings.Cut(entry, "Commands:")
		if !runsAsRoot.MatchString(settings) {
			continue
		}
		for _, rule := range slices.Backward(strings.Split(rules, "\n")) {
			rule = strings.TrimSpace(rule)
			pattern, forbids := strings.CutPrefix(rule, "!")
			programs, allowed, _ := strings.Cut(pattern, " ")
			sameProgram, _ := path.Match(programs, program)
			sameArguments, _ := path.Match(allowed, arguments)
			switch {
			case !sameProgram && programs != "ALL" && programs != path.Dir(program)+"/":
			// This includes the agent's own rule, however its arguments are escaped.
			case !forbids && strings.Contains(defaults+settings, "!authenticate"):
				return ""
			case allowed == "" || sameArguments:
				return rule
			}
		}
	}
	return ""
}
