package api

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/watch"
	"github.com/provisionr/provisionr/server/machine/desired"
)

func (c *cluster) setSecret(name, value string) error {
	c.t.Helper()
	_, err := provisionrv1.NewSecretServiceClient(c.dialAs(operator)).PutSecret(c.t.Context(), &provisionrv1.PutSecretRequest{
		Name: name, Value: []byte(value),
	})
	return errs.FromRPC(err)
}

func withFiles(o *provisionrv1.Object, files ...*provisionrv1.File) *provisionrv1.Object {
	o.GetPool().Spec.Files = files
	return o
}

func TestSecretsAreSealedAndNeverShown(t *testing.T) {
	c := newCluster(t)
	const value = "correct horse battery staple"
	c.must(c.setSecret("db", "first"))
	c.must(c.setSecret("db", value))
	row := c.store.Read().Secret("db")
	if plain, err := c.authority.OpenSecret(row); err != nil || string(plain) != value || row.GetRevision() != 2 {
		t.Fatalf("revision %d is %q, %v; want revision 2 with the second value", row.GetRevision(), plain, err)
	}
	c.commit(withFiles(pool("web", 0), &provisionrv1.File{Path: "/etc/db", Secret: "db"}))

	// Collect the lists and streams that a viewer can read, and the server's log. None may contain the value, even encrypted.
	conn := c.dialAs(viewer)
	list, err := provisionrv1.NewSecretServiceClient(conn).ListSecrets(t.Context(), &provisionrv1.ListSecretsRequest{})
	c.must(err)
	if len(list.Secrets) != 1 || list.Secrets[0].GetRevision() != 2 || !slices.Equal(list.Secrets[0].GetPools(), []string{"web"}) {
		t.Errorf("secrets = %v, want revision 2, used by pool web", list.Secrets)
	}
	events, err := provisionrv1.NewEventServiceClient(conn).ListEvents(t.Context(), &provisionrv1.ListEventsRequest{})
	c.must(err)
	if !slices.ContainsFunc(events.Events, func(e *provisionrv1.Event) bool {
		return e.GetReason() == "SecretChanged" && e.GetCaller().GetName() == "operator" && strings.Contains(e.GetMessage(), "revision 2")
	}) {
		t.Errorf("events = %v, want SecretChanged by operator for revision 2", events.Events)
	}
	stream, err := provisionrv1.NewWatchServiceClient(conn).Watch(t.Context(), &provisionrv1.WatchRequest{Kinds: []string{"pools", "machines", "slots", "events", "members"}})
	c.must(err)
	seen := fmt.Sprint(list, events, &c.log)
	for {
		r, err := stream.Recv()
		c.must(err)
		seen += fmt.Sprint(r)
		if r.GetBookmark() != nil {
			break
		}
	}
	web := c.httpClient(c.cert(pki.User, "viewer"))
	for _, path := range []string{"/v1/secrets", "/v1/pools", "/v1/events", "/v1/cluster", "/v1/zones"} {
		_, body := c.request(web, http.MethodGet, path, "")
		seen += string(body)
	}
	for what, text := range map[string]string{
		"the value": value, "the value in base64": base64.StdEncoding.EncodeToString([]byte(value)),
		"the ciphertext": string(row.GetCiphertext()), "the ciphertext in base64": base64.StdEncoding.EncodeToString(row.GetCiphertext()),
		"its field": "iphertext",
	} {
		if strings.Contains(seen, text) {
			t.Errorf("%s is shown", what)
		}
	}
	for _, kind := range []string{"secrets"} {
		if _, err := watch.New(&provisionrv1.WatchRequest{Kinds: []string{kind}}, nil, nil); !errs.Is(err, errs.Invalid) {
			t.Errorf("watch of %s: got %v, want Invalid", kind, err)
		}
	}
}

func TestRESTDoesNotRepeatRefusedSecret(t *testing.T) {
	c := newCluster(t)
	web := c.httpClient(c.cert(pki.User, "admin"))
	for body, want := range map[string]string{
		`{"value": "hunter2!"}`:   "line 1, column 11: value is not base64",
		`"hunter2!"`:              "line 1, column 1: this value is not expected",
		`{"value": ["hunter2!"]}`: "value is not base64",
		`{"value": hunter2}`:      "invalid character",
	} {
		status, data := c.request(web, http.MethodPut, "/v1/secrets/db", body)
		if text := string(data); status != http.StatusBadRequest || !strings.Contains(text, want) || strings.Contains(text, "hunter") {
			t.Errorf("%s: got %d %s, want 400 with %q and without the value", body, status, data, want)
		}
	}
}

// Safeguard: A value that is missing, empty or only a newline replaces no secret, unless the request allows it.
func TestEmptySecretIsRefused(t *testing.T) {
	c := newRESTCaller(t)
	c.expect(200, `PUT /v1/secrets/db {"value": "dg=="}`)
	for _, body := range []string{`{}`, `{"value": null}`, `{"value": ""}`, `{"value": "Cg=="}`, `{"value": "DQo="}`} {
		c.expect(400, "PUT /v1/secrets/db "+body)
	}
	if revision := c.store.Read().Secret("db").GetRevision(); revision != 1 {
		t.Errorf("the secret has revision %d, want 1", revision)
	}
	c.expect(200, `PUT /v1/secrets/db {"allowEmpty": true}`)
}

func TestSecretsOverREST(t *testing.T) {
	c := newCluster(t)
	c.putUser("olga", operator)
	c.putUser("vera", viewer)
	body := `{"value": "` + base64.StdEncoding.EncodeToString([]byte("v")) + `"}`
	if status, data := c.request(c.httpClient(c.cert(pki.User, "vera")), http.MethodPut, "/v1/secrets/db", body); status != http.StatusForbidden {
		t.Errorf("a viewer: got %d %s, want 403", status, data)
	}
	web := c.httpClient(c.cert(pki.User, "olga"))
	if status, data := c.request(web, http.MethodPut, "/v1/secrets/Bad_Name", body); status != http.StatusBadRequest {
		t.Errorf("a bad name: got %d %s, want 400", status, data)
	}
	if status, data := c.request(web, http.MethodPut, "/v1/secrets/db", body); status != http.StatusOK {
		t.Errorf("set: got %d %s, want 200", status, data)
	}
	c.commit(withFiles(pool("web", 0), &provisionrv1.File{Path: "/a", Template: new(`{{ secret "db" }}`)}))
	if status, data := c.request(web, http.MethodDelete, "/v1/secrets/db", ""); status != http.StatusConflict || !strings.Contains(string(data), "pool web") {
		t.Errorf("deleting a secret in use: got %d %s, want 409 that names the pool", status, data)
	}
	c.commit(pool("web", 0))
	if status, data := c.request(web, http.MethodDelete, "/v1/secrets/db", ""); status != http.StatusOK {
		t.Errorf("delete: got %d %s, want 200", status, data)
	}
}

// Each concurrent writer either gets its own revision or fails with a conflict.
func TestConcurrentSecretWrites(t *testing.T) {
	c := newCluster(t)
	api := provisionrv1.NewSecretServiceClient(c.dialAs(operator))
	var writers sync.WaitGroup
	failed := make([]error, 8)
	for i := range failed {
		writers.Go(func() {
			_, err := api.PutSecret(t.Context(), &provisionrv1.PutSecretRequest{Name: "db", Value: []byte{byte(i)}})
			failed[i] = errs.FromRPC(err)
		})
	}
	writers.Wait()
	want := uint64(0)
	for i, err := range failed {
		switch {
		case err == nil:
			want++
		case !errs.Is(err, errs.Conflict):
			t.Errorf("writer %d: got %v, want success or Conflict", i, err)
		}
	}
	if got := c.store.Read().Secret("db").GetRevision(); got != want || want == 0 {
		t.Errorf("revision %d after %d successful writes, want them equal and not 0", got, want)
	}
}

// Safeguard: When a server is removed, secrets are encrypted again with a new key and stay readable.
func TestSecretsOutliveTheRemovalOfAMember(t *testing.T) {
	c := newCluster(t)
	c.must(c.setSecret("db", "v"))
	c.addMember("b")
	member := c.store.Read().Member("b")
	sealing := proto.CloneOf(c.store.Read().Member("a")).SealingKey
	member = proto.CloneOf(member)
	member.SealingKey = sealing
	_, err := c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: member}}})
	c.must(err)
	before := c.store.Read().Secret("db")
	_, err = provisionrv1.NewClusterServiceClient(c.dialAs(admin)).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "b"})
	c.must(err)
	after := c.store.Read().Secret("db")
	if after.GetKeyVersion() != before.GetKeyVersion()+1 || after.GetRevision() != 1 || string(after.GetCiphertext()) == string(before.GetCiphertext()) {
		t.Errorf("key version %d, revision %d; want revision 1 re-encrypted with the next key", after.GetKeyVersion(), after.GetRevision())
	}
	if plain, err := c.authority.OpenSecret(after); err != nil || string(plain) != "v" {
		t.Errorf("value = %q, %v, want v", plain, err)
	}
	c.must(c.setSecret("db", "w"))
}

func TestPlanWarnsOfMissingSecrets(t *testing.T) {
	c := newCluster(t)
	c.must(c.setSecret("db", "v"))
	o := withFiles(poolAt("web", 1, "amazon"), &provisionrv1.File{Path: "/a", Secret: "db"}, &provisionrv1.File{Path: "/b", Secret: "later"})
	c.addCloud("amazon", &fakeCloud{offer: sampleOffer()})
	plan, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Plan(t.Context(), &provisionrv1.PlanRequest{
		Objects: []*provisionrv1.Object{o},
	})
	c.must(err)
	warnings := strings.Join(plan.Changes[0].Warnings, "\n")
	if !strings.Contains(warnings, "secret later does not exist yet") || strings.Contains(warnings, "secret db") {
		t.Errorf("warnings = %s, want one about the secret later and none about db", warnings)
	}
}

// racingAuthority commits a secret just after the commands of the first key rotation have been computed, so that they miss it.
type racingAuthority struct {
	Authority
	c    *cluster
	once sync.Once
}

func (m *racingAuthority) Evict(member string) ([]*raftlogv1.Command, error) {
	commands, err := m.Authority.Evict(member)
	m.once.Do(func() {
		ciphertext, version, sealErr := m.SealSecret("late", 1, []byte("v"))
		m.c.must(sealErr)
		_, putErr := m.c.Do(m.c.t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_PutSecret{PutSecret: &raftlogv1.PutSecret{
			Secret: &provisionrv1.Secret{Metadata: &provisionrv1.Metadata{Name: "late"}, Revision: 1, Ciphertext: ciphertext, KeyVersion: version},
		}}})
		m.c.must(putErr)
	})
	return commands, err
}

func TestSecretSetWhileAMemberIsRemoved(t *testing.T) {
	c := newCluster(t)
	c.must(c.setSecret("db", "v"))
	s := &clusterService{base: &base{Config: Config{Proposer: c, Syncer: c, State: c.store, Authority: &racingAuthority{Authority: c.authority, c: c}}}}
	ctx := auth.NewContext(t.Context(), &auth.Session{Caller: &provisionrv1.Caller{Name: "ann", Kind: "user", Role: admin}})
	c.must(s.evict(ctx, "b"))
	for secret := range c.store.Read().Secrets() {
		if plain, err := c.authority.OpenSecret(secret); err != nil || string(plain) != "v" || secret.GetKeyVersion() != c.store.Read().SealedKey().GetOldest() {
			t.Errorf("%s: got %q, %v, want v, encrypted with the remaining data key", secret.GetMetadata().GetName(), plain, err)
		}
	}
}

// newClusterInSecretRollout returns a cluster in which the secret db has changed from "good" to "wrong", and the change has reached
// only the first of pool zk's machines. It also returns the machines' IDs and the response to the change.
func newClusterInSecretRollout(t *testing.T) (*cluster, []string, *provisionrv1.WriteResponse) {
	t.Helper()
	c := newCluster(t)
	c.must(c.setSecret("db", "good"))
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: poolWithSecret()})
	c.must(err)
	var machines []string
	for i := range uint32(3) {
		machines = append(machines, c.addRunningMachine("zk", i+1))
		c.markProven(machines[i], 1)
	}
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Done: true})
	set, err := provisionrv1.NewSecretServiceClient(c.dialAs(operator)).PutSecret(t.Context(), &provisionrv1.PutSecretRequest{
		Name: "db", Value: []byte("wrong"),
	})
	c.must(err)
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{
		ReleaseGeneration: &raftlogv1.ReleaseGeneration{Pool: "zk", Machines: machines[:1]},
	}})
	return c, machines, set
}

func poolWithSecret() []*provisionrv1.Object {
	return []*provisionrv1.Object{withFiles(pool("zk", 3), &provisionrv1.File{Path: "/etc/db", Secret: "db"})}
}

// valuesOf returns the values of the secret db in machines' desired states.
func (c *cluster) valuesOf(machines []string) (values []string) {
	c.t.Helper()
	s := c.store.Read()
	for _, id := range machines {
		compiled, err := new(desired.Compiler).Compile(s, id)
		c.must(err)
		revisions, err := compiled.Secrets()
		c.must(err)
		value, err := c.authority.OpenSecret(s.SecretAt("db", revisions["db"]))
		c.must(err)
		values = append(values, string(value))
	}
	return values
}

func TestSecretIsNamedAsTheCauseOfItsRollout(t *testing.T) {
	c, _, set := newClusterInSecretRollout(t)
	want := []string{"secret db"}
	if r := set.GetRollouts(); len(r) != 1 || r[0].GetPool() != "zk" || r[0].GetGeneration() != 2 || !slices.Equal(r[0].GetChanges(), want) {
		t.Errorf("got the rollouts %v, want generation 2 of zk with %q", r, want)
	}
	history, err := provisionrv1.NewRolloutServiceClient(c.dialAs(viewer)).ListRevisions(t.Context(), &provisionrv1.ListRevisionsRequest{Pool: "zk"})
	c.must(err)
	if got := history.GetRevisions()[0]; !slices.Equal(got.GetChanges(), want) || got.GetAs() != 0 || got.GetCaller().GetName() != "operator" {
		t.Errorf("got the revision %v, want %q by operator", got, want)
	}
}

func TestSettingTheSameValueChangesNothing(t *testing.T) {
	c, _, _ := newClusterInSecretRollout(t)
	c.must(c.setSecret("db", "wrong"))
	if s := c.store.Read(); s.Secret("db").GetRevision() != 2 || s.Pool("zk").GetMetadata().GetGeneration() != 2 {
		t.Errorf("got revision %d and generation %d, want 2 and 2", s.Secret("db").GetRevision(), s.Pool("zk").GetMetadata().GetGeneration())
	}
}

// Safeguard: An undo restores a secret's earlier value.
func TestUndoTakesASecretBack(t *testing.T) {
	c, machines, _ := newClusterInSecretRollout(t)
	api := provisionrv1.NewRolloutServiceClient(c.dialAs(operator))
	for _, dryRun := range []bool{true, false} {
		undone, err := api.UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "zk", DryRun: dryRun})
		c.must(err)
		want := &provisionrv1.FieldChange{Path: "secrets[db]", Before: "revision 2", After: "revision 1"}
		if got := undone.GetChange(); len(got.GetFields()) != 1 || !proto.Equal(got.Fields[0], want) || len(got.GetMachines()) != 3 {
			t.Errorf("dry run %v: got %v, want %v on 3 machines", dryRun, got, want)
		}
	}
	applied, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: poolWithSecret()})
	c.must(err)
	if got := applied.Changes[0]; got.GetAction() != "none" || !strings.Contains(fmt.Sprint(got.GetWarnings()), "keeps revision 1 of secret db") {
		t.Errorf("got %v, want no change and a warning", got)
	}
	if got, want := c.valuesOf(machines), []string{"good", "good", "good"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEarlierValuesOutliveANewDataKey(t *testing.T) {
	c, machines, _ := newClusterInSecretRollout(t)
	commands, err := c.authority.Evict("")
	c.must(err)
	for _, command := range commands {
		c.mustDo(command)
	}
	if got, want := c.valuesOf(machines), []string{"wrong", "good", "good"}; !slices.Equal(got, want) || c.store.Read().SealedKey().GetOldest() != 2 {
		t.Errorf("got %q, want %q with only the new key", got, want)
	}
}
