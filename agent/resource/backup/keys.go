package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A restic repository has a key for each password that opens it. When a pool's password changes, the agent adds a key with the help of
// another password of the pool, and removes the other keys once no machine needs them.
const (
	keysPath = stateDir + "keys.json"
	// maxKeys is how many keys restic tries (maxKeys in its cmd/restic/global.go). One more could lock out any password.
	maxKeys = 20
	// waitPerMachine is how long a machine lets each machine ahead of it try to add the key, up to createdWithin.
	waitPerMachine = 10 * time.Second
	// askEvery separates the questions of whether the other passwords are still in use, and recheckEvery the looks at keys that stay.
	askEvery, recheckEvery = 30 * time.Second, time.Hour
)

// keyRecord is what a machine knows about the keys of its repository, stored as JSON at keysPath.
type keyRecord struct {
	// Repository is the [repository.name] that was last opened, and Password the [repository.passwordSum] that opened it.
	Repository, Password string
	// Tended is the password for which the other keys were last looked after. Next is when to do that again, or zero for never.
	Tended string
	Next   time.Time
	// Note says why another password still opens the repository.
	Note string
}

func (j *Job) loadKeys() (k keyRecord) {
	_ = conffile.LoadJSON(j.Host, keysPath, maxState, &k) // Without it, the keys are looked after again.
	return k
}

func (r *repository) passwordSum() string { return starts.Sum([]byte(r.url + "\n" + r.password)) }

// noteOpened records that the password opens the repository.
func (r *repository) noteOpened() error {
	k := r.loadKeys()
	k.Repository, k.Password = r.name(), r.passwordSum()
	return conffile.SaveJSON(r.Host, keysPath, k)
}

// otherPasswords asks the servers for the pool's other passwords, and returns the repository as each of them would open it.
func (r *repository) otherPasswords(ctx context.Context) (others []*repository, _ *agentv1.OtherPasswordsResponse, _ error) {
	request := &agentv1.OtherPasswordsRequest{}
	for _, ref := range r.State.Pool.GetSecrets() {
		if ref.Name == r.config().Secret {
			request.Present = ref
		}
	}
	answer, err := r.State.Passwords.OtherPasswords(ctx, request)
	for _, value := range answer.GetPasswords() {
		other := *r
		if other.password = strings.TrimSpace(string(value)); other.password != r.password && other.password != "" {
			others = append(others, &other)
		}
	}
	return others, answer, err
}

type key struct {
	ID      string
	Current bool
}

func (r *repository) keys(ctx context.Context) (all []key, err error) {
	var list bytes.Buffer
	if err = r.run(ctx, nil, &list, "key", "list", "--json"); err == nil {
		err = json.Unmarshal(list.Bytes(), &all)
	}
	return all, err
}

// addKey makes the present password open the repository, which has just rejected it with the error wrong.
func (r *repository) addKey(ctx context.Context, wrong error) error {
	dirLock, err := lock(filepath.Join(r.Host.Root, stateDir, "keys"), 0)
	if err != nil {
		return err
	}
	defer dirLock.Close()
	others, answer, err := r.otherPasswords(ctx)
	if err != nil {
		return fmt.Errorf("%w (the servers name no earlier one: %v)", wrong, err)
	}
	i := slices.IndexFunc(others, func(other *repository) bool { return other.tryPassword(ctx) == nil })
	if i < 0 {
		return wrong
	}
	// If all machines of a wave added a key, there could be too many.
	for end := time.Now().Add(min(time.Duration(answer.Ahead)*waitPerMachine, createdWithin)); ; {
		if err := r.tryPassword(ctx); !stderrMatches(err, wrongPasswordPattern) {
			return err
		}
		if time.Now().After(end) || !times.Sleep(ctx, retryEvery) {
			break
		}
	}
	if err := others[i].addKeyFor(ctx, r.password); err != nil {
		return wrapError("cannot add a key for the new password", err)
	}
	return r.tryPassword(ctx)
}

func (r *repository) addKeyFor(ctx context.Context, password string) error {
	switch all, err := r.keys(ctx); {
	case err != nil:
		return err
	case len(all) >= maxKeys:
		return fmt.Errorf("the repository has %d keys, and restic tries no more: remove some with `restic key remove`", len(all))
	}
	// A pipe would be empty if restic had to wait for a lock and ran again.
	file := once.Note{Host: r.Host, Path: stateDir + "keys/new-password"}
	if err := file.Write(password); err != nil {
		return err
	}
	return cmp.Or(r.run(ctx, nil, nil, "key", "add", "--new-password-file="+filepath.Join(r.Host.Root, file.Path)), file.Remove())
}

// tendKeys gives the present password a key, and removes those of the pool's other passwords when it is time.
func (r *repository) tendKeys(ctx context.Context) error {
	k := r.loadKeys()
	if r.State.Passwords == nil || k.Tended == r.passwordSum() && (k.Next.IsZero() || time.Now().Before(k.Next)) {
		return nil
	}
	again, note, err := r.reviewKeys(ctx)
	k = r.loadKeys()
	k.Tended, k.Next, k.Note = r.passwordSum(), time.Time{}, note
	if err != nil {
		again, k.Note = reopenEvery, "an earlier password may still open the repository: "+r.maskedText(err)
	}
	if again > 0 {
		k.Next = time.Now().Add(again)
	}
	return conffile.SaveJSON(r.Host, keysPath, k)
}

// reviewKeys returns when to call it again, or 0, and a note for operators.
func (r *repository) reviewKeys(ctx context.Context) (again time.Duration, note string, _ error) {
	others, answer, err := r.otherPasswords(ctx)
	switch {
	case err != nil: // No server is reachable, or an upgrade is unfinished.
		return askEvery, "", nil
	case len(others) == 0:
		return 0, "", nil
	}
	if r.loadKeys().Password != r.passwordSum() {
		if r.checkAccess(ctx) != nil { // Opening the repository reports this.
			return reopenEvery, "", nil
		}
		if err := r.noteOpened(); err != nil {
			return 0, "", err
		}
	}
	switch {
	case answer.Ahead > 0: // The pool's first machine removes keys.
		return 0, "", nil
	case !answer.Unused:
		return askEvery, "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, createdWithin)
	defer cancel()
	for _, other := range others {
		if note, err := r.removeKeysOf(ctx, other); note != "" || err != nil {
			return recheckEvery, note, err
		}
	}
	return 0, "", nil
}

// removeKeysOf removes the keys that another password opens, or returns why they stay. restic runs with the present password, and
// refuses to remove the key that it uses.
func (r *repository) removeKeysOf(ctx context.Context, other *repository) (note string, _ error) {
	for range maxKeys {
		all, err := other.keys(ctx)
		if stderrMatches(err, wrongPasswordPattern) {
			break
		}
		i := slices.IndexFunc(all, func(k key) bool { return k.Current })
		if i < 0 {
			return "", err
		}
		switch why, err := r.whyKeysStay(ctx); {
		case err != nil:
			return "", err
		case why != "":
			return fmt.Sprintf("an earlier password still opens the repository, because %s: end that with `restic key remove %s`", why, all[i].ID), nil
		}
		if err := r.run(ctx, nil, nil, "key", "remove", all[i].ID); err != nil {
			return "", err
		}
	}
	return "", nil
}

func (r *repository) whyKeysStay(ctx context.Context) (string, error) {
	if len(r.config().Keep) == 0 {
		return "it is append-only", nil
	}
	all, err := r.snapshots(ctx)
	for _, s := range all {
		if !slices.Contains(s.Tags, "pool="+r.State.Machine.GetPool()) && time.Since(s.Time) < keptFor {
			return s.Hostname + " backs up to it too", nil
		}
	}
	return "", err
}

// newPassword is a resource that keeps a changed password from being proven until it opens the repository. Services do not wait for it.
type newPassword struct{ *Job }

// Name implements converge.Resource.
func (newPassword) Name() string { return "password/repository" }

// Traits implements converge.Resource.
func (newPassword) Traits() converge.Traits {
	return converge.Traits{After: []string{"backup"}, ExtraTime: createdWithin}
}

// Check implements converge.Resource.
func (p newPassword) Check(ctx context.Context) (converge.Change, error) {
	k := p.loadKeys()
	if k.Repository == "" || p.config() == nil || p.State.Secrets == nil || p.State.Pool.GetAudit() {
		return converge.Change{}, nil
	}
	// Opening the repository reports a missing secret.
	if r, err := p.repository(ctx); err != nil || k.Repository != r.name() || k.Password == r.passwordSum() {
		return converge.Change{}, nil
	}
	return converge.Change{Diff: "give the repository a key for its new password"}, nil
}

// Apply implements converge.Resource.
func (p newPassword) Apply(ctx context.Context) error {
	r, err := p.repository(ctx)
	if err == nil {
		err = r.checkAccess(ctx)
	}
	if err == nil || stderrMatches(err, missingPattern) { // A repository that is gone has no keys to change.
		err = r.noteOpened()
	}
	return p.maskError(err)
}
