package cluster

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/internal/pki"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
)

// newSharedKey returns a cluster in which the members a, b and c all have the data key, which encrypts the private keys of the
// certificate authorities.
//
// The tests below interleave two kinds of rotation. Rotate replaces an authority. Evict(name) replaces the data key, re-encrypts
// (reseals) everything, and withholds the new key from the named member, if any. Both return a list of commands, so committing only the
// first, [0], simulates an interruption.
func newSharedKey(t *testing.T) *keyCluster {
	k := newKeyCluster(t)
	for _, name := range []string{"b", "c"} {
		k.commit(k.must(k.cas["a"].Admit(name, k.keys[name].Public())))
	}
	return k
}

func (k *keyCluster) mustPlan(commands []*raftlogv1.Command, err error) []*raftlogv1.Command {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
	return commands
}

// rotateAtOnce makes a new authority and retires the others.
func (k *keyCluster) rotateAtOnce() {
	k.t.Helper()
	k.commit(k.mustPlan(k.cas["a"].Rotate(time.Now()))...)
	due, _, _, err := k.cas["a"].Due()
	k.commit(k.mustPlan(due, err)...)
}

// checkCanSign checks that the oldest and the newest authority can still be decrypted.
func (k *keyCluster) checkCanSign() {
	k.t.Helper()
	key, err := pki.NewKey()
	if err == nil {
		_, err = k.cas["a"].IssueServer("a", key.Public(), nil)
	}
	if err == nil {
		_, err = k.cas["a"].IssueUser(k.store.Read().User(ca.Admin), key.Public(), time.Hour)
	}
	if err != nil {
		k.t.Fatal(err)
	}
}

// Safeguard: Overlapping rotations of the authority and the data key leave the cluster able to sign.
func TestOverlappingRotationsLoseNoAuthority(t *testing.T) {
	seeds := uint64(30)
	if !depth.Full() {
		seeds = 5
	}
	for seed := range seeds {
		k, random := newSharedKey(t), mathrand.New(mathrand.NewPCG(seed, 0))
		// Each plan is committed in order, until one of its commands is refused.
		var plans [3][]*raftlogv1.Command
		for range 40 {
			switch plan := &plans[random.IntN(len(plans))]; {
			case len(*plan) > 0:
				_, err := k.Do(t.Context(), nil, rand.Text(), (*plan)[0])
				if *plan = (*plan)[1:]; err != nil {
					*plan = nil
				}
				k.checkCanSign()
			case random.IntN(4) == 0:
				*plan = k.mustPlan(k.cas["a"].Rotate(time.Now().Add(time.Hour)))
			default:
				*plan = k.mustPlan(k.cas["b"].Evict([]string{"", "c"}[random.IntN(2)]))
			}
		}
	}
}

// Safeguard: A late step of a rotation does not bring back a retired authority.
func TestLateResealDoesNotTrustARetiredAuthorityAgain(t *testing.T) {
	k := newSharedKey(t)
	late := k.mustPlan(k.cas["a"].Evict("c"))
	k.rotateAtOnce()
	k.commit(late[:len(late)-1]...)
	if trusted := k.cas["a"].Authorities(); len(trusted) != 1 {
		t.Errorf("%d authorities are trusted, want 1", len(trusted))
	}
}

// Interrupted rotations fill the key ring. The repair must still replace every key that a removed server knows.
func TestFullRingOfDataKeysIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSharedKey(t)
		for range 7 {
			k.commit(k.mustPlan(k.cas["a"].Evict("c"))[0])
			k.commit(k.must(k.cas["a"].Admit("c", k.keys["c"].Public())))
		}
		known := k.store.Read().SealedKey().GetNewest()
		k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "c"}}})
		k.startRepairers()
		k.sleep(time.Minute)
		k.checkKeyHolders("a", "b")
		if oldest := k.store.Read().SealedKey().GetOldest(); oldest <= known {
			t.Errorf("data key %d, which the removed server knows, is still in use", oldest)
		}
	})
}

// An authority whose private key cannot be decrypted must not prevent the removal of a server. The first release could produce such an
// authority in overlapping rotations. The test simulates it by putting back a row that is encrypted with a discarded data key.
func TestLostAuthorityBlocksNoRemoval(t *testing.T) {
	k := newSharedKey(t)
	lost := slices.Collect(k.store.Read().Authorities())[0]
	k.commit(k.mustPlan(k.cas["a"].Evict(""))...)
	tx := k.store.Begin()
	tx.Put(proto.CloneOf(lost))
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	k.store.Publish()
	k.commit(k.mustPlan(k.cas["a"].Evict("c"))...)
	k.rotateAtOnce()
	k.checkCanSign()
}

// Safeguard: Retired authorities make room for new ones, so the cluster still signs after many rotations.
func TestRetiredAuthoritiesMakeRoom(t *testing.T) {
	k := newSharedKey(t)
	for range 70 {
		k.rotateAtOnce()
	}
	k.checkCanSign()
}

func TestInterruptedSSHRotationCanBeRepeated(t *testing.T) {
	k := newSharedKey(t)
	k.commit(k.must(k.cas["a"].EnsureSSHAuthority()))
	first := k.mustPlan(k.cas["a"].RotateSSH(time.Now()))[0]
	k.commit(first)
	k.commit(k.mustPlan(k.cas["a"].RotateSSH(time.Now()))...)
	if got := k.store.Read().Authority(first.GetPutAuthority().GetAuthority().GetId()).GetState(); got != ca.Retired {
		t.Errorf("the key of the first attempt is %s, want retired", got)
	}
	if due, _, _, err := k.cas["a"].Due(); err != nil || len(due) != 1 {
		t.Errorf("want one key to retire, got %d, %v", len(due), err)
	}
}

// An immediate rotation also retires an authority that an earlier rotation would have trusted for another 30 days.
func TestUrgentRotationShortensEarlierOnes(t *testing.T) {
	k := newSharedKey(t)
	k.commit(k.mustPlan(k.cas["a"].Rotate(time.Now().Add(30 * 24 * time.Hour)))...)
	k.rotateAtOnce()
	if trusted := k.cas["a"].Authorities(); len(trusted) != 1 {
		t.Errorf("%d authorities are trusted, want 1", len(trusted))
	}
}

// A new machine's user-data has room for only MaxPins hashes of authorities. They must include the oldest authority, because it signs
// the servers' certificates.
func TestManyAuthoritiesFitIntoUserData(t *testing.T) {
	k := newSharedKey(t)
	first := k.cas["a"].Pins()[0]
	for range 12 {
		k.commit(k.mustPlan(k.cas["a"].Rotate(time.Now().Add(time.Hour)))...)
	}
	if pins := k.cas["a"].Pins(); len(pins) != cloudinit.MaxPins || !slices.Contains(pins, first) {
		t.Errorf("got %q, want %d pins with that of the servers' authority %s", pins, cloudinit.MaxPins, first)
	}
}

func TestInterruptedRotationStillRetiresTheOldAuthority(t *testing.T) {
	k := newSharedKey(t)
	k.commit(k.mustPlan(k.cas["a"].Rotate(time.Now()))[0])
	due, _, _, err := k.cas["a"].Due()
	k.commit(k.mustPlan(due, err)...)
	for _, a := range k.cas["a"].Authorities() {
		if a.GetSigns() == (a.GetUntil() != nil) {
			t.Errorf("signs: %t, until %v, want an end date on exactly those that do not sign", a.GetSigns(), a.GetUntil())
		}
	}
}
