package api

import (
	"context"
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/examples"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/status/origin"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/console"
)

// tab is a page in a browser without scripts, and the values of its form.
type tab struct {
	c          *cluster
	browser    *http.Client
	path, text string
	status     int
	form       url.Values
}

var (
	hiddenInput = regexp.MustCompile(`<input type="hidden" name="(\w+)" value="([^"]*)"`)
	textarea    = regexp.MustCompile(`(?s)<textarea[^>]*>\n(.*)</textarea>`)
)

func (c *cluster) tab(browser *http.Client, target string) tab {
	path, _, _ := strings.Cut(target, "?")
	return tab{c: c, browser: browser, path: path}.load(c.request(browser, "GET", target, ""))
}

func (b tab) load(status int, page []byte) tab {
	b.status, b.form, b.text = status, url.Values{}, html.UnescapeString(tagOrSpace.ReplaceAllString(string(page), " "))
	for _, m := range hiddenInput.FindAllStringSubmatch(string(page), -1) {
		b.form.Set(m[1], html.UnescapeString(m[2]))
	}
	if m := textarea.FindSubmatch(page); m != nil {
		b.form.Set("manifest", html.UnescapeString(string(m[1])))
	}
	return b
}

// press submits the form with the field of a button, such as "apply", or with another, such as "confirm=web".
func (b tab) press(field string) tab {
	body := strings.ReplaceAll(b.form.Encode(), "%0A", "%0D%0A") + "&" + field
	return b.load(b.c.request(b.browser, "POST", b.path, body, "Content-Type", "application/x-www-form-urlencoded"))
}

func (b tab) replace(old, text string) tab {
	b.form.Set("manifest", strings.Replace(b.form.Get("manifest"), old, text, 1))
	return b
}

// shows checks that the page has phrases, in their order.
func (b tab) shows(phrases ...string) tab {
	b.c.t.Helper()
	rest := b.text
	for _, phrase := range phrases {
		var found bool
		if _, rest, found = strings.Cut(rest, phrase); !found {
			b.c.t.Fatalf("%s (status %d) lacks %q: %.3000s", b.path, b.status, phrase, b.text)
		}
	}
	return b
}

// racer runs a function between the checks of the next apply and its commit.
type racer struct {
	Proposer
	next atomic.Pointer[func()]
}

func (r *racer) before(f func()) { r.next.Store(&f) }

func (r *racer) Do(ctx context.Context, caller *provisionrv1.Caller, id string, cmd *raftlogv1.Command) (*provisionrv1.Version, error) {
	if f := r.next.Swap(nil); f != nil {
		(*f)()
	}
	return r.Proposer.Do(ctx, caller, id, cmd)
}

type noIssuer struct{ console.Sessions }

func (noIssuer) Issuer() string { return "" }

// editing returns a cluster with the pool web of three machines, and an operator's browser.
func editing(t *testing.T) (*cluster, *http.Client, *racer) {
	race := &racer{}
	c := newCluster(t, func(config *Config) {
		race.Proposer, config.Proposer = config.Proposer, race
		config.Console = func(conn grpc.ClientConnInterface) (http.Handler, error) {
			return console.New(console.Config{API: conn, Door: config.Door, Sessions: noIssuer{}, Logger: config.Logger})
		}
	})
	c.applyFrom(origin.New("provisionr apply", "pools/web.yaml"), c.objectWith("Pool", "web", "size: 3, os: {distribution: debian, release: '12'}"))
	for i := range uint32(3) {
		c.running("web", i+1)
	}
	return c, c.web(c.cert(pki.User, "operator")), race
}

func (c *cluster) hasSize(pool string, want uint32) {
	c.t.Helper()
	if got := c.store.Read().Pool(pool).GetSpec().GetSize(); got != want {
		c.t.Errorf("pool %s has size %d, want %d", pool, got, want)
	}
}

func TestConsoleEditsAPoolOnce(t *testing.T) {
	c, browser, race := editing(t)
	editor := c.tab(browser, "/pools/web/edit").shows("from pools/web.yaml with provisionr apply by operator", "overwrites this edit", "size: 3")
	editor.press("").shows("nothing to change")
	plan := editor.replace("size: 3", "size: 1 # "+`"'><evil>`).press("")
	plan.shows("~ pool web", "size: 3 -> 1", "! Machines web-[2-3] are deleted", "2 machines to delete", "Apply")
	plan.press("back").shows(`size: 1 # "'><evil>`)
	c.hasSize("web", 3)
	// What a rollout writes is no reason to refuse.
	race.before(func() {
		c.steered(&raftlogv1.SteerRollout{Pool: "web", Paused: new("lunch")})
	})
	plan.press("apply").shows("Generation 2")
	plan.press("apply").shows("Generation 2")
	c.hasSize("web", 1)
}

// Safeguard: The console refuses an edit if the pool has changed meanwhile.
func TestConsoleKeepsTheTextWhenSomeoneElseWasFaster(t *testing.T) {
	for _, when := range []string{"typing", "reading the plan", "applying"} {
		c, browser, race := editing(t)
		theirs := func() { c.commit(c.poolWith("web", "packages: [jq]")) }
		page, button := c.tab(browser, "/pools/web/edit").replace("size: 3", "size: 4 # mine"), ""
		if when != "typing" {
			page, button = page.press(""), "apply"
		}
		if when == "applying" {
			race.before(theirs)
		} else {
			theirs()
		}
		page = page.press(button).shows("has been changed since you began", "What was changed meanwhile", "jq", "size: 4 # mine")
		c.hasSize("web", 2)
		page.press("").shows("jq: (no longer listed)").press("apply")
		c.hasSize("web", 4)
	}
}

// Safeguard: The console plans again before it acts, and refuses if the losses have changed.
func TestConsoleShowsANewLossBeforeItApplies(t *testing.T) {
	c, browser, _ := editing(t)
	c.commit(pool("web", 4))
	plan := c.tab(browser, "/pools/web/edit").replace("size: 4", "size: 3").press("")
	c.running("web", 4)
	plan.press("apply").shows("the plan has changed", "Machine web-4 is deleted")
	c.hasSize("web", 4)
}

func TestConsoleCreatesPoolsFromEveryExample(t *testing.T) {
	c, browser, _ := editing(t)
	for _, recipe := range examples.Recipes() {
		if !depth.Full() && recipe.Name != "postgresql" && recipe.Pool != "web" {
			continue
		}
		editor := c.tab(browser, "/new?provider=local&example="+recipe.Name+"&name="+strings.Replace(recipe.Pool, "web", "shop", 1))
		if recipe.Name == "postgresql" {
			editor.shows("1 secret that the cluster lacks", "provisionr secret set postgres-replication")
		}
		plan := editor.press("").shows("+ pool", "Apply")
		plan.press("apply").shows(editor.form.Get("main"), "Generation 1")
		plan.press("apply").shows("Generation 1")
	}
}

// Safeguard: The console refuses a new pool whose name is taken.
func TestConsoleNeverCreatesOverAPool(t *testing.T) {
	c, browser, race := editing(t)
	c.tab(browser, "/new?provider=local&example=starter&name=web").shows("pool web exists already", "Continue")
	editor := c.tab(browser, "/new?provider=local&example=postgresql&name=db")
	plan := editor.press("")
	race.before(func() { c.commit(pool("db", 7)) })
	plan.press("apply").shows("pool db exists already", "db-standby")
	editor.press("").shows("pool db exists already", "db-standby")
	c.hasSize("db", 7)
}

func TestConsoleReportsProblemsAtTheirLines(t *testing.T) {
	c, browser, _ := editing(t)
	file := filepath.Join(t.TempDir(), "private")
	c.ok(os.WriteFile(file, []byte("the server's own"), 0o600))
	for text, want := range map[string]string{
		"  sise: 3":                                   "Line 6, column 3: spec.sise",
		"  size: 3\n  zone: [":                        "this is not YAML",
		"  vpn: {name: none}":                         "spec.vpn.name: there is no Vpn",
		"  extends: other":                            "Line 6, column 12: spec.extends",
		"  providers: [locl]":                         `Line 6, column 15: spec.providers[0]: there is no Provider "locl"`,
		"  files: [{path: /a, source: " + file + "}]": "spec.files[0].source",
		"#" + strings.Repeat("ä", 1<<19):              "larger than 1 MiB",
	} {
		page := c.tab(browser, "/pools/web/edit").replace("  provider: local\n", "").replace("  size: 3", text)
		after := page.press("").shows(want)
		kept := after.form.Get("manifest") == page.form.Get("manifest")
		if after.status != http.StatusBadRequest || !kept || strings.Contains(after.text, "server's own") {
			t.Errorf("%.40s: status %d, or the text has changed", text, after.status)
		}
	}
	c.tab(browser, "/pools/web/edit").replace("name: web", "name: www").press("").shows("must contain pool web and nothing else")
	check := c.tab(browser, "/pools/web/edit")
	check.path += "/check"
	check.press("").shows(`{"problems":[]}`)
	check.replace("size:", "sise:").press("").shows(`{"problems":[{"line":6,"column":3,"message":"spec.sise: `, `"hint":"did you mean`)
}

func TestConsoleKeepsTheTextOfAnEndedSession(t *testing.T) {
	c, browser, _ := editing(t)
	plan := c.tab(browser, "/pools/web/edit").replace("size: 3", "size: 4 # mine").press("")
	plan.browser = c.web(nil)
	kept := plan.press("apply").shows("session has ended", "Sign in again", "size: 4 # mine")
	c.hasSize("web", 3)
	kept.browser = browser
	kept.press("back").press("").press("apply")
	c.hasSize("web", 4)
}

func TestConsoleEditsWithinTheCallersRights(t *testing.T) {
	c, browser, _ := editing(t)
	c.user("viewer", viewer)
	plan := c.tab(browser, "/pools/web/edit").replace("size: 3", "size: 4").press("")
	plan.browser = c.web(c.cert(pki.User, "viewer"))
	plan.press("apply").shows("role does not allow", "size: 4")
	if c.hasSize("web", 3); c.tab(plan.browser, "/pools/web/delete").press("confirm=web").status != http.StatusForbidden {
		t.Error("a viewer's deletion is not forbidden")
	}
	team := c.web(c.userWith("team", "grants: [{pool: web, role: operator}]"))
	c.tab(team, "/new").shows("role does not allow")
	c.tab(team, "/pools/web/edit").replace("size: 3", "size: 5").press("").press("apply")
	c.hasSize("web", 5)
}

// Safeguard: The console deletes a pool only after its losses were shown and its name was typed.
func TestConsoleDeletesOnlyWhatWasShownAndNamed(t *testing.T) {
	c, browser, _ := editing(t)
	page := c.tab(browser, "/pools/web/delete").shows("Machines web-[1-3] are deleted", "creates it again", "Delete pool")
	page.press("confirm=db").shows("not the name of this pool")
	c.commit(pool("web", 4))
	c.running("web", 4)
	page = page.press("confirm=web").shows("nothing was changed", "web-[1-4]")
	if c.store.Read().Pool("web").GetMetadata().GetDeleted() != nil {
		t.Fatal("the pool was deleted unconfirmed")
	}
	page.press("confirm=web")
	if again := page.press("confirm=web"); again.status != http.StatusOK || c.store.Read().Pool("web").GetMetadata().GetDeleted() == nil {
		t.Errorf("the pool was not deleted, or a second submit has status %d", again.status)
	}
}
