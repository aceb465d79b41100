package task

import (
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/agent/desired/secrets"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func do(t *testing.T, x *Tasks, task *agentv1.Task) *agentv1.TaskResult {
	t.Helper()
	result, err := x.Do(t.Context(), task)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// readLogPart waits for the part of a log at an offset.
func readLogPart(t *testing.T, x *Tasks, id string, offset uint64) *agentv1.OutputPart {
	t.Helper()
	part, err := x.ReadOutput(t.Context(), &agentv1.ReadOutput{Task: id, Offset: offset, Wait: durationpb.New(time.Minute)})
	if err != nil || len(part.GetChunks()) == 0 {
		t.Fatalf("got %v, %v; want chunks", part, err)
	}
	return part
}

// readWholeLog returns the two streams of a task's log, and the number of dropped bytes.
func readWholeLog(t *testing.T, x *Tasks, id string) (stdout, stderr string, dropped uint64) {
	t.Helper()
	streams := map[bool][]byte{}
	for part := (&agentv1.OutputPart{}); !part.GetComplete(); {
		part = readLogPart(t, x, id, part.GetNext())
		for _, c := range part.GetChunks() {
			streams[c.GetStderr()] = append(streams[c.GetStderr()], c.GetData()...)
			dropped += c.GetDropped()
		}
	}
	return string(streams[false]), string(streams[true]), dropped
}

func TestAPromptIsReadableWhileTheCommandRuns(t *testing.T) {
	x := newTasks(t, t.TempDir())
	task := shell("a", "printf 'Continue? '; sleep 60")
	task.Wait = nil
	go x.Do(t.Context(), task)
	if part := readLogPart(t, x, "a", 0); string(part.GetChunks()[0].GetData()) != "Continue? " || part.GetComplete() {
		t.Errorf("got %v, want the prompt", part)
	}
}

// Safeguard: Secrets are masked in the log that a machine keeps of a command's output.
func TestSecretsAreMaskedOnDisk(t *testing.T) {
	x := newTasks(t, t.TempDir())
	if err := x.host.MkdirAll(secrets.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(x.path(secrets.Dir, "s-db.key.3"), []byte("of the pool\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// The script prints the task's secret hunter2 in two writes, and the pool's secret db.key on stderr between them.
	task := shell("a", "printf hun; echo of the pool >&2; echo ter2")
	task.Environment, task.Secrets = map[string]string{"PW": "hunter2"}, map[string]string{"PW": "pw"}
	result := do(t, x, task)
	if stdout, stderr, _ := readWholeLog(t, x, "a"); stdout != "[secret pw]\n" || stderr != "[secret db.key]\n" ||
		string(result.GetStdout()) != stdout {
		t.Errorf("got %q, %q and %v; want both masked", stdout, stderr, result)
	}
	if result.GetUnmasked() != nil {
		t.Errorf("no step reads the output, but the result has %v", result.GetUnmasked())
	}

	// If a later step reads the output (Passes), the result has a copy in which only the task's own secret is masked. The log stays
	// fully masked.
	task.Id, task.Command = "b", shell("b", "printf %20000s; echo of the pool, hunter2, handed on").Command
	task.Passes, task.Masks = 30000, []*agentv1.Mask{{Text: []byte("handed on"), Label: "[secret other]"}}
	passed, padding := do(t, x, task).GetUnmasked(), strings.Repeat(" ", 20000)
	if got := string(passed.GetStdout()); got != padding+"of the pool, [secret pw], handed on\n" || len(passed.GetMasks()) != 2 {
		t.Errorf("passed on %d bytes, %q, with %v", len(got), strings.TrimSpace(got), passed.GetMasks())
	}
	if got, _, _ := readWholeLog(t, x, "b"); got != padding+"[secret db.key], [secret pw], [secret other]\n" {
		t.Errorf("logged %q, want all three secrets masked", strings.TrimSpace(got))
	}
}

func TestSecretsAreMaskedInCollectedFiles(t *testing.T) {
	x := newTasks(t, t.TempDir())
	task := shell("a", "echo $PW >"+x.host.Root+"/conf")
	task.Environment, task.Secrets, task.Collect = map[string]string{"PW": "hunter2"}, map[string]string{"PW": "pw"}, []string{"/conf"}
	if got := string(do(t, x, task).GetFiles()[0].GetData()); got != "[secret pw]\n" {
		t.Errorf("got %q, want it masked", got)
	}
}

func TestALongLogKeepsItsBeginningAndEnd(t *testing.T) {
	x := newTasks(t, t.TempDir())
	result := do(t, x, shell("a", "echo first; head -c 20000000 /dev/zero; echo last"))
	got, _, dropped := readWholeLog(t, x, "a")
	if !strings.HasPrefix(got, "first\n") || !strings.HasSuffix(got, "last\n") || len(got) > maxHead+maxTail {
		t.Errorf("got %d bytes from %q to %q", len(got), got[:6], got[len(got)-5:])
	}
	const printed = 20000011
	if uint64(len(got))+dropped != printed || result.GetPrinted() != printed || result.GetStdoutCut() != printed-maxOutput {
		t.Errorf("kept %d, dropped %d, printed %d, cut %d of %d", len(got), dropped, result.GetPrinted(), result.GetStdoutCut(), printed)
	}
}

func TestAFullDiskFailsNoCommand(t *testing.T) {
	x := newTasks(t, t.TempDir())
	if err := x.host.MkdirAll(logDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/dev/full", x.path(logDir, "a")); err != nil {
		t.Fatal(err)
	}
	if got := do(t, x, shell("a", "echo done")); got.GetError() != "" || string(got.GetStdout()) != "done\n" {
		t.Errorf("got %v, want success", got)
	}
	readWholeLog(t, x, "a")
}

// Safeguard: A command's log on a machine is deleted once it is past the age limit.
func TestOldLogsAreDeleted(t *testing.T) {
	x := newTasks(t, t.TempDir())
	do(t, x, shell("old", "true"))
	if err := os.Chtimes(x.path(logDir, "old"), time.Time{}, time.Now().Add(-maxLogAge-time.Hour)); err != nil {
		t.Fatal(err)
	}
	do(t, x, shell("new", "true"))
	if part, err := x.ReadOutput(t.Context(), &agentv1.ReadOutput{Task: "old"}); err != nil || !part.GetAbsent() {
		t.Errorf("got %v, %v; want it absent", part, err)
	}
}
