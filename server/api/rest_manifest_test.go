package api

import (
	"fmt"
	"strings"
	"testing"
)

const webJSON = `{"objects": [{"pool": {"metadata": {"name": "web"}, "spec": {%s "os": {"distribution": "debian", "release": "12"}}}}]}`

// Safeguard: A manifest without a size does not scale its pool to 0.
func TestSizeNotGiven(t *testing.T) {
	c := newRESTCaller(t)
	for fields, want := range map[string]uint32{
		``: 2, `"size": null,`: 2, `"keepSize": false,`: 2, `"keepSize": true,`: 2, `"size": 0, "keep_size": true,`: 2, `"size": 0,`: 0,
	} {
		c.commit(pool("web", 2))
		c.expect(200, "POST /v1/apply "+fmt.Sprintf(webJSON, fields))
		if got := c.store.Read().Pool("web").GetSpec().GetSize(); got != want {
			t.Errorf("%s: got size %d, want %d", fields, got, want)
		}
	}
}

// Safeguard: A request to scale without a size is refused.
func TestScaleNeedsASize(t *testing.T) {
	c := newRESTCaller(t)
	c.commit(pool("web", 2))
	for _, body := range []string{`{"requestId": "a"}`, `{"size": null}`, `{} {"size": 2}`, `null`} {
		c.expect(400, "POST /v1/pools/web:scale "+body)
	}
	c.expect(200, `POST /v1/pools/web:scale {"size": 0}`)
}

// Safeguard: sshFrom: [] in JSON does not open a new pool's SSH to everybody.
func TestEmptySSHFromIsRefusedForANewPool(t *testing.T) {
	c := newRESTCaller(t)
	got := c.errorBody(c.expect(400, "POST /v1/apply "+fmt.Sprintf(webJSON, `"firewall": {"sshFrom": []},`))).Detail
	if !strings.Contains(got, "spec.firewall.sshFrom: is an empty list") {
		t.Errorf("got %q, want a refusal of sshFrom", got)
	}
}

// Safeguard: An empty list in JSON is refused if it would lift a restriction of the pool.
func TestEmptyListsAreRefusedOnlyIfTheyLiftARestriction(t *testing.T) {
	c := newRESTCaller(t)
	const (
		unset  = `"providers": [], "firewall": {"egress": []}, "rollout": {"windows": []},`
		daily  = `{"days": [], "from": "02:00", "to": "03:00"}`
		weekly = `{"days": ["sun"], "from": "04:00", "to": "06:00"}`
		closed = `"firewall": {"sshFrom": ["192.0.2.1"], "egress": [{"name": "dns", "ports": ["53"], "to": ["any"]}]},`
	)
	windows := func(list ...string) string { return `"rollout": {"windows": [` + strings.Join(list, ",") + `]},` }
	// These applies succeed in this order, because none lifts a restriction. The last one restricts SSH, egress and the rollout
	// windows.
	for _, fields := range []string{unset, unset, windows(weekly, daily), windows(daily, weekly), closed + windows(weekly)} {
		c.expect(200, "POST /v1/apply "+fmt.Sprintf(webJSON, fields))
	}
	// Each of these empty lists would lift one of those restrictions.
	for fields, path := range map[string]string{
		`"firewall": {"sshFrom": []},`:                    "spec.firewall.sshFrom",
		`"firewall": {"ssh_from": []},`:                   "spec.firewall.sshFrom",
		`"keepSize": false, "firewall": {"sshFrom": []},`: "spec.firewall.sshFrom",
		`"firewall": {"egress": []},`:                     "spec.firewall.egress",
		`"rollout": {"windows": []},`:                     "spec.rollout.windows",
		`"rollout": {"windows": [{"days": []}]},`:         "spec.rollout.windows[0].days",
	} {
		for _, route := range []string{"apply", "plan", "plan:machines"} {
			got := c.errorBody(c.expect(400, "POST /v1/"+route+" "+fmt.Sprintf(webJSON, fields))).Detail
			if want := path + ": is an empty list"; !strings.Contains(got, want) {
				t.Errorf("%s %s: got %q, want %q", route, fields, got, want)
			}
		}
	}
}

// Safeguard: Sending a pool back as it was read changes nothing, in spite of its empty lists.
func TestPoolCanBeSentBackAsItWasRead(t *testing.T) {
	c := newRESTCaller(t)
	c.expect(200, "POST /v1/apply "+fmt.Sprintf(webJSON, `"size": 0, "rollout": {},`))
	read := `{"objects": [{"pool": ` + string(c.expect(200, "GET /v1/pools/web")) + `}]}`
	if got := string(c.expect(200, "POST /v1/apply "+read)); !strings.Contains(got, `"none"`) {
		t.Errorf("got %s, want no change", got)
	}
	c.expect(200, "POST /v1/apply "+fmt.Sprintf(webJSON, `"firewall": {"egress": [{"name": "dns", "ports": ["53"], "to": ["any"]}]},`))
	if got := c.errorBody(c.expect(400, "POST /v1/apply "+read)).Detail; !strings.Contains(got, "egress: is an empty list") {
		t.Errorf("got %q, want a refusal to lift the egress rules", got)
	}
}
