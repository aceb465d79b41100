package deploy

import (
	"slices"
	"strings"
	"testing"
)

const example = `name: prod
flags: [--log-level=warn]
servers:
  - {name: s1, ssh: root@one, advertise: "2001:db8::1", flags: [--non-voting]}
  - {name: s2, ssh: "ssh://two:2222"}
`

// A cluster file with a byte order mark and CRLF line ends is parsed correctly.
func TestFileFromWindows(t *testing.T) {
	f, err := parseFile("f", []byte("\ufeff"+strings.ReplaceAll(example, "\n", "\r\n")))
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"--log-level=warn", "--non-voting"}; !slices.Equal(f.servers[0].flags, want) {
		t.Errorf("the flags are %q, want %q", f.servers[0].flags, want)
	}
}

// Each case replaces old with new in the valid example, and expects an error that contains want.
func TestBadFiles(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"servers", "hosts", "f:3:1: hosts: unknown field"},
		{"name: prod", "name: My Cluster", "f:1:7: name: is not valid"},
		{"name: prod", "name: a\nname: b", "f:2:1: name: is given twice"},
		{"root@one", "-oProxyCommand=x", "f:4:21: servers[0].ssh: is not valid"},
		{"2001:db8::1", "one:7443", "servers[0].advertise: is not valid"},
		{"name: s2", "name: s1", "f:5:5: servers[1]: repeats"},
		{"name: s2, ", "", "servers[1].name: is missing"},
		{"--non-voting", "--bootstrap", "servers[0].flags[0]: --bootstrap cannot be set here"},
		{"=warn", " warn", "--NAME=VALUE"},
		{"[--log-level=warn]", "--log-level=warn", "flags: is not a list"},
		{example, "", "it is empty"},
	} {
		if _, err := parseFile("f", []byte(strings.Replace(example, c.old, c.new, 1))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.new, err, c.want)
		}
	}
}

// No accepted cluster file can inject extra lines into the systemd drop-in.
func FuzzFile(f *testing.F) {
	f.Add([]byte(example))
	f.Add([]byte(strings.Replace(example, "--non-voting", `"--a=\nUser=root"`, 1)))
	lines := strings.Count(new(host).dropInFor(""), "\n")
	f.Fuzz(func(t *testing.T, data []byte) {
		parsed, err := parseFile("f", data)
		if err != nil {
			return
		}
		for _, s := range parsed.servers {
			if got := (&host{server: s, address: s.advertise}).dropInFor(""); strings.Count(got, "\n") != lines {
				t.Errorf("want a drop-in with %d line breaks, got:\n%s", lines, got)
			}
		}
	})
}
