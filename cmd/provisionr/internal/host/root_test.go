package host

import (
	"regexp"
	"testing"
)

// The hidden aliases from version 0.2.0, such as `cluster init`, still work. The other tests use the names in the manual.
func TestAliasesWork(t *testing.T) {
	s := newSite(t)
	s.startNew("provisionr cluster init --name s1 --advertise 127.0.0.1", "s1")
	token := s.expect(`^\S+`, "provisionr cluster join-token")
	s.startNew("provisionr cluster join "+s.api("s1")+" --token "+token+" --name s2 --advertise 127.0.0.1 --non-voting", "s2")
	s.eventually(`removed s2`, "provisionr cluster remove-member s2 --yes")
	s.killAll()
	s.expect(`nothing to recover`, "provisionr cluster recover", "--data", s.path("s1"))
}

func TestHelpOffersNoAlias(t *testing.T) {
	cluster, _, err := commandTree().Find([]string{"cluster"})
	if err != nil {
		t.Fatal(err)
	}
	if alias := regexp.MustCompile(`(?m)^  (init|join|recover|remove-member) .*`).FindString(cluster.UsageString()); alias != "" {
		t.Errorf("the help offers %q", alias)
	}
}

func TestJoinNeedsAnAddress(t *testing.T) {
	s := newSite(t)
	s.refusesWith("server --join TOKEN --name s2 --advertise 127.0.0.1 --data "+s.path("s2"), "cannot join without --join-address")
}
