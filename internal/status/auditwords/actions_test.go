package auditwords

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/api/filecopy"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// describeRecords takes audit records written as "METHOD OUTCOME TARGET", and returns "DESCRIPTION: OUTCOME" for each resulting action.
func describeRecords(lines ...string) (sentences []string) {
	var records []*provisionrv1.AuditRecord
	for _, line := range lines {
		f := append(strings.SplitN(line, " ", 3), "")
		records = append(records, &provisionrv1.AuditRecord{Caller: &provisionrv1.Caller{}, Method: "/v1.Service/" + f[0], Outcome: f[1], Target: f[2]})
	}
	for _, a := range Actions(records) {
		sentences = append(sentences, a.Words+": "+a.Outcome)
	}
	return sentences
}

func TestWords(t *testing.T) {
	for record, want := range map[string]string{
		"ScalePool ok name=web size=0":                        "scaled pool web to 0: ok",
		"DeletePool denied name=web":                          "tried to delete pool web: denied",
		"Apply ok pool/web vpn_peer/phone":                    "applied pool web, VPN device phone: ok",
		"LeaveMachine ok name=web-1":                          "had web-1 leave the cluster: ok",
		"PauseRollout ok":                                     "paused all rollouts: ok",
		"UndoRollout ok pool=web to=2":                        "undid the rollout of pool web, back to generation 2: ok",
		"RemoveMachine ok name=web-1 dry_run=true":            "asked what it would take to remove web-1 from its pool: ok",
		"HoldMachine ok machine=web-1 name=m-7 release=true":  "released web-1: ok",
		"AnswerApproval ok name=deploy-1 approve=false":       "rejected run deploy-1: ok",
		"SteerWorkflowRun ok name=deploy-1 action=retry":      "retried run deploy-1: ok",
		"CreateToken ok name=ci role=viewer issued=token/ci":  "created token ci with the role viewer: ok",
		`Exec ok selector=a-[1,3],pool/b command=["id"]`:      "ran `id` on a-[1,3], pool b: ok",
		"GetRollout denied pool=db":                           "tried to get rollout in pool db: denied",
		`Exec ok selector=pool/web command=["sh" "-c" "a|b"]`: "ran `a|b` on pool web: ok",
		`Exec ok selector=all command=["echo" "{name} [b]"]`:  "ran `echo '{name} [b]'` on all machines: ok",
		`Exec ok selector=a command=["journalctl" "--flush"]`: "ran `journalctl --flush` on a: ok",
		`Exec ok selector=a command=["journalctl" "--unit...`: "ran `journalctl ...` on a: ok",
	} {
		if diff := cmp.Diff([]string{want}, describeRecords(record)); diff != "" {
			t.Errorf("%s: %s", record, diff)
		}
	}
}

func TestAStreamIsOneAction(t *testing.T) {
	const uptime, sleep = ` selector=web-1 command=["uptime"]`, ` selector=web-1 command=["sleep" "9"]`
	got := describeRecords("Exec started"+sleep, "Exec started"+uptime, "Exec ok"+uptime, "Exec canceled"+sleep, "Exec started"+uptime,
		"Exec started"+sleep, "Exec not_found"+sleep, "Exec started"+sleep, "Exec failed failed=web-1"+sleep)
	want := []string{
		"ran `sleep 9` on web-1: canceled", "ran `uptime` on web-1: ok", "ran `uptime` on web-1: started", "tried to run `sleep 9` on web-1: not_found",
		"ran `sleep 9` on web-1, which failed on web-1: failed",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestAPageOfLogsIsOneAction(t *testing.T) {
	read := func(outcome, machine, flags string) string {
		return "Exec " + outcome + " machine=" + machine + ` selector=m-1 command=["journalctl" ` + flags + "]"
	}
	const last, follow = `"--unit=nginx"`, `"--unit=nginx" "--follow"`
	got := describeRecords(read("started", "web-1", last), read("started", "web-2", last), read("ok", "web-2", last), read("ok", "web-1", last),
		read("started", "web-1", follow), read("started", "web-2", follow), read("canceled", "web-1", follow), read("started", "web-1", `"--all"`))
	if diff := cmp.Diff([]string{"read the logs of nginx on web-[1-2]: ok", "read the logs on web-1: ok"}, got); diff != "" {
		t.Error(diff)
	}
}

func execRecord(command []string) string {
	return fmt.Sprintf("Exec ok selector=web-1 command=%q", command)
}

func TestACopyIsOneAction(t *testing.T) {
	step := func(kind, id string, args ...string) string {
		return execRecord(filecopy.Command(kind, "/etc/", append([]string{"motd", id}, args...)...))
	}
	got := describeRecords(step("part", "a", "0000"), "PauseRollout ok", step("commit", "a", strings.Repeat("f", 64), "644"), step("clean", "a"),
		step("part", "b", "0000"), step("clean", "b"),
		execRecord(filecopy.Command("mode", "/a")), execRecord(filecopy.Read("/a")), execRecord(filecopy.Read("/a")))
	want := []string{
		"copied motd to /etc/ on web-1: ok", "paused all rollouts: ok", "started to copy motd to /etc/ on web-1: ok",
		"copied /a from web-1: ok", "ran `cat -- /a` on web-1: ok",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestNoOtherCommandPassesForACopy(t *testing.T) {
	otherScript := filecopy.Command("mode", "/a")
	otherScript[4] += "reboot"
	for _, command := range [][]string{
		otherScript, filecopy.Command("clean", "/a", "a", "x/../../../etc"), filecopy.Command("part", "/a", "a", "x", "../../../etc/passwd"),
		filecopy.Command("part", "/a", "a/x", "0"), filecopy.Command("commit", "/a", "a", "x", strings.Repeat("f", 64), "4755"),
	} {
		if got := describeRecords(execRecord(command))[0]; !strings.HasPrefix(got, "ran `env") {
			t.Errorf("%q is described as %q, want the raw command", command[5:], got)
		}
	}
}

func TestCallThatIssuesACredentialJoinsItsStart(t *testing.T) {
	const end = "CreateToken ok name=ci issued=token/ci"
	if diff := cmp.Diff(describeRecords(end), describeRecords("CreateToken started name=ci", end)); diff != "" {
		t.Error(diff)
	}
}
