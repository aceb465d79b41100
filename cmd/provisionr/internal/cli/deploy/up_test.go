package deploy

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// parseHosts builds hosts from a list of words: "s1" is a host without a server, and "s2=abc" runs a server of the cluster abc.
func parseHosts(words string) (hs hosts) {
	for word := range strings.FieldsSeq(words) {
		h := &host{}
		h.name, h.identity.Cluster, h.serving = strings.Cut(word, "=")
		h.identity.Name, h.command = h.name, "/usr/bin/provisionr server $PROVISIONR_FLAGS"
		hs = append(hs, h)
	}
	return hs
}

// Safeguard: A change to the list of servers removes failed members first, and joins new names before it removes healthy members.
func TestOrderOfJoinsAndRemovals(t *testing.T) {
	// hosts is the list that the user wants, in the notation of parseHosts. members are the cluster's current servers, where "!" marks
	// a failed server. The order must keep as many healthy Raft voters as possible.
	for _, c := range []struct{ hosts, members, want string }{
		{"s1 s2 s3", "", "create s1 join s2 join s3"},                      // A new cluster.
		{"s1 s2 s3=a", "s3", "join s1 join s2"},                            // Growing from one server to three.
		{"s1 s2=a s3=a", "s1! s2 s3", "remove s1 join s1"},                 // A new host takes the name of a failed server.
		{"s1=a s4 s5", "s1 s2 s3!", "remove s3 join s4 join s5 remove s2"}, // The failed s3 goes first, the healthy s2 last.
		{"s1=a s2 s4", "s1 s2 s3", "join s4 remove s2 join s2 remove s3"},  // A name must be freed before its new host joins.
		{"s1=a s2 s3", "s1 s2 s3", "remove s3 join s3 remove s2 join s2"},  // Healthy servers are replaced one at a time.
		{"s1=a s2=a s3=a", "s1 s2 s3!", ""},                                // A failed server that is still listed and has its data stays.
	} {
		var members []member
		for word := range strings.FieldsSeq(c.members) {
			members = append(members, member{name: word[:2], healthProblem: word[2:]})
		}
		var words []string
		for _, s := range (&deployment{hosts: parseHosts(c.hosts)}).planMembers(members, nil) {
			// Reduce the step's description to its verb and server name.
			words = append(words, regexp.MustCompile(`^\w+|s\d`).FindAllString(s.what, -1)...)
		}
		if got := strings.Join(words, " "); got != c.want {
			t.Errorf("hosts %s, members %s: got %q, want %q", c.hosts, c.members, got, c.want)
		}
	}
}

// If the only trace of a cluster is a server that was removed from it, planning fails instead of creating a new cluster.
func TestRemovedServerPreventsANewCluster(t *testing.T) {
	d := &deployment{hosts: parseHosts("s1 s2 s3=a")}
	d.hosts[2].removed = true
	if steps, err := d.planUp(t.Context()); err == nil {
		t.Errorf("got the plan %v, want an error", steps)
	}
}

// Safeguard: Hosts are refused if they belong to two clusters, have another name, or have a server without a known identity.
func TestHostsThatDisagreeAreRefused(t *testing.T) {
	// Each key is part of the expected error. "neither" and "nor" both match the error for a server that was set up by hand.
	for want, change := range map[string]func(*host){
		"two clusters":           func(h *host) { h.identity.Cluster = "b" },
		"the file calls it s2":   func(h *host) { h.identity.Name = "s9" },
		"member.json is missing": func(h *host) { h.identity.Cluster, h.hasLog = "", true },
		"neither":                func(h *host) { h.identity.Cluster, h.command = "", "/usr/local/bin/provisionr server --bootstrap" },
		"nor":                    func(h *host) { h.identity.Cluster, h.settings = "", "'--data /srv/data'" },
	} {
		hs := parseHosts("s1=a s2=a s3")
		change(hs[1])
		if err := hs.checkIdentities(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// checkSystem reports all of a host's problems together: an unsupported architecture, a clock that is 120 s behind, and too little free
// space in two directories.
func TestUnfitHostIsRefused(t *testing.T) {
	now := time.Unix(1000, 0)
	f, err := parseFacts(strings.ReplaceAll("machine riscv64 time 880 data-free 100 opt-free 200 ", " ", "\x00"), now, now)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(checkSystem(t.Context(), &host{facts: f}))
	for _, want := range []string{"riscv64", "differ by 2m0s", "100 MiB", "200 MiB"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

// parseFacts must reject a cluster ID with a dot or slash, because the ID becomes part of a path on the workstation.
func FuzzFacts(f *testing.F) {
	for _, id := range []string{"abc", "../x"} {
		f.Add(strings.ReplaceAll(`time 1 data-free 1 opt-free 1 member {"cluster":"`+id+`"} settings --api-port=1 `, " ", "\x00"))
	}
	f.Fuzz(func(t *testing.T, out string) {
		facts, err := parseFacts(out, time.Time{}, time.Time{})
		if api := (&host{facts: facts}).api(); err == nil && strings.ContainsAny(facts.identity.Cluster, "./") {
			t.Errorf("accepted the cluster %q at %s", facts.identity.Cluster, api)
		}
	})
}
