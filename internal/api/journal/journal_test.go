package journal

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestCommands(t *testing.T) {
	q := Query{Units: []string{"a", "b"}, Grep: "x y", Since: time.UnixMicro(5000007), Until: time.Unix(9, 0), Lines: 3}
	const want = "journalctl --no-pager --all --no-hostname --utc --output=short-iso --unit=a --unit=b " +
		"--grep=x y --since=@5.000007 --until=@9.000000 --lines=3"
	if got := strings.Join(q.Text(), " "); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	q = Query{Since: q.Since, Cursor: "s=1", Follow: true, Lines: All}
	if got := strings.Join(q.JSON(), " "); !strings.HasSuffix(got, "_COMM --cursor=s=1 --follow --lines=all") {
		t.Errorf("command = %s, want --cursor in place of --since", got)
	}
}

func TestAnyCaseListsCasesOfNonASCIILetters(t *testing.T) {
	if got, want := AnyCase("ärger. Σ日"), `(?i)(?:ä|Ä)rger\. (?:Σ|ς|σ)日`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// FuzzTextIsOnlyAValue checks that user input cannot inject a flag into a journalctl command.
func FuzzTextIsOnlyAValue(f *testing.F) {
	for _, s := range []string{"", "--vacuum-time=1s", "a b", "; true"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		q := Query{Units: []string{s}, Grep: s, Cursor: s}
		for _, command := range [][]string{q.Text(), q.JSON()} {
			if units, ok := ParseReadCommand(command); !ok || !slices.Equal(units, q.Units) {
				t.Errorf("%q does more than read", command)
			}
		}
	})
}

func TestOtherCommandsAreNotReads(t *testing.T) {
	for _, command := range []string{"", "uptime", "journalctl --unit=a --rotate", "journalctl --cursor-file=a"} {
		if _, ok := ParseReadCommand(strings.Fields(command)); ok {
			t.Errorf("%q was accepted as a read-only command", command)
		}
	}
}

func TestDecoder(t *testing.T) {
	output := `{"__CURSOR":"a","__REALTIME_TIMESTAMP":"1000000","PRIORITY":"3","SYSLOG_IDENTIFIER":"nginx","MESSAGE":"grün"}
-- No entries --
{"__CURSOR":"b","__REALTIME_TIMESTAMP":"2000000","_COMM":"sh","MESSAGE":[27,91,49,109,104,105]}
{"__CURSOR":"c","__REALTIME_TIMESTAMP":"3000000","MESSAGE":["first","second"],"PRIORITY":null}
`
	want := []Entry{{"a", time.Unix(1, 0), Error, "nginx", "grün"}, {"b", time.Unix(2, 0), info, "sh", "hi"}, {"c", time.Unix(3, 0), info, "", "first"}}
	for _, size := range []int{1, 7, len(output)} {
		var d Decoder
		var got []Entry
		for piece := range slices.Chunk([]byte(output), size) {
			got = append(got, d.Decode(piece)...)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("in pieces of %d: %s", size, diff)
		}
	}
}

func TestLongEntriesAreBounded(t *testing.T) {
	entry := func(size int) string { return `{"MESSAGE":"` + strings.Repeat("x", size) + "\"}\n" }
	got := new(Decoder).Decode([]byte(entry(2*maxEntry) + entry(2*maxMessage)))
	if len(got) != 2 || !strings.Contains(got[0].Message, "too long") || len(got[1].Message) != maxMessage {
		t.Errorf("got %.80v, want a placeholder and a truncated message", got)
	}
}

func TestNearest(t *testing.T) {
	units := strings.Fields("cron.service nginx.service ssh.service postgresql@15-main.service")
	for unit, want := range map[string]string{
		"ngnix": "nginx", "NGINX.service": "nginx", "sshd": "ssh", "postgres": "postgresql@15-main", "kafka": "", "cron": "",
	} {
		if got := nearest(unit, units); got != want {
			t.Errorf("%s: got %q, want %q", unit, got, want)
		}
	}
}
