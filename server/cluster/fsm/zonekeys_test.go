package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

const origin = "provisionr.internal"

func zoneKey(of string, tag uint32, in string) *provisionrv1.ZoneKey {
	return &provisionrv1.ZoneKey{
		Metadata: &provisionrv1.Metadata{Name: state.ZoneKeyName(of, tag)}, Origin: of, Tag: tag, State: in,
		PublicKey: bytes.Repeat([]byte{byte(tag)}, publicKeySize), Ciphertext: []byte("old"), KeyVersion: 1,
	}
}

func putZoneKey(k *provisionrv1.ZoneKey) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutZoneKey{PutZoneKey: &raftlogv1.PutZoneKey{Key: k}}}
}

func removeZoneKey(name string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RemoveZoneKey{RemoveZoneKey: &raftlogv1.RemoveZoneKey{Name: name}}}
}

func signedZone(mode string) *raftlogv1.Command {
	o := zone("default", origin)
	o.GetZone().Spec.Dnssec = mode
	return put(o)
}

// keyStates lists the tag and state of each DNSSEC key of a zone, for example "7 retired;8 active;".
func (w *fixture) keyStates(of string) string {
	text := ""
	for k := range w.store.Read().ZoneKeysOf(of) {
		text += fmt.Sprintf("%d %s;", k.GetTag(), k.GetState())
	}
	return text
}

// Safeguard: A signed zone's active key is retired only when another becomes active.
func TestZoneKeyLife(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(signedZone("presigned"))
	// The first key must be active.
	w.mustRefuse(errs.Conflict, putZoneKey(zoneKey(origin, 7, state.KeyPublished)))
	w.mustRefuse(errs.Invalid, putZoneKey(zoneKey(origin, 7, state.KeyRetired)))
	before := w.store.Read().Cluster().GetZoneIndex()
	w.mustApply(putZoneKey(zoneKey(origin, 7, state.KeyActive)))
	if after := w.store.Read().Cluster().GetZoneIndex(); after <= before {
		t.Errorf("the zones' serial stays at %d, want it increased", after)
	}
	// The next key is published first. Activating it retires the previous key.
	w.mustRefuse(errs.Conflict, putZoneKey(zoneKey(origin, 8, state.KeyActive)))
	w.mustApply(putZoneKey(zoneKey(origin, 8, state.KeyPublished)))
	w.mustRefuse(errs.Conflict, putZoneKey(zoneKey(origin, 9, state.KeyPublished)))
	w.mustRefuse(errs.Conflict, removeZoneKey(origin+"/7"))
	w.mustRefuse(errs.Conflict, removeZoneKey(origin+"/8"))
	w.mustApply(putZoneKey(zoneKey(origin, 8, state.KeyActive)))
	if got := w.keyStates(origin); got != "7 retired;8 active;" {
		t.Fatalf("keys = %s, want 7 retired and 8 active", got)
	}
	key := w.store.Read().ZoneKey(origin + "/8")
	if !key.GetSigned().AsTime().Equal(key.GetSince().AsTime()) || key.GetSince().AsTime().Before(start) {
		t.Errorf("signed %v, active since %v; want both to be the time of activation", key.GetSigned().AsTime(), key.GetSince().AsTime())
	}
	if e := w.lastEvent(); e.GetReason() != "ZoneKeyChanged" || e.GetMessage() != "key 8 of zone provisionr.internal is active" {
		t.Errorf("event = %v, want ZoneKeyChanged for the activation of key 8", e)
	}
	// A retired key cannot return, and an active key cannot be retired directly.
	w.mustRefuse(errs.Conflict, putZoneKey(zoneKey(origin, 7, state.KeyActive)))
	w.mustRefuse(errs.Conflict, putZoneKey(zoneKey(origin, 8, state.KeyRetired)))
	// A retired key can be removed at once, and the active key only after signing is turned off.
	w.mustApply(removeZoneKey(origin + "/7"))
	w.mustRefuse(errs.NotFound, removeZoneKey(origin+"/7"))
	w.mustApply(signedZone("off"))
	w.mustApply(removeZoneKey(origin + "/8"))
	if got := w.keyStates(origin); got != "" {
		t.Errorf("keys = %s, want none", got)
	}
}

func TestZoneKeyRefused(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	for what, change := range map[string]func(*provisionrv1.ZoneKey){
		"another name":   func(k *provisionrv1.ZoneKey) { k.Metadata.Name = "x/7" },
		"a final dot":    func(k *provisionrv1.ZoneKey) { k.Origin += "."; k.Metadata.Name = k.Origin + "/7" },
		"a large tag":    func(k *provisionrv1.ZoneKey) { k.Tag = 1 << 16; k.Metadata.Name = state.ZoneKeyName(origin, k.Tag) },
		"a short key":    func(k *provisionrv1.ZoneKey) { k.PublicKey = k.PublicKey[1:] },
		"no private key": func(k *provisionrv1.ZoneKey) { k.Ciphertext = nil },
		"a long one":     func(k *provisionrv1.ZoneKey) { k.Ciphertext = make([]byte, maxKeyCiphertext+1) },
		"no state":       func(k *provisionrv1.ZoneKey) { k.State = "" },
		"the future":     func(k *provisionrv1.ZoneKey) { k.Signed = timestamppb.New(start.Add(48 * time.Hour)) },
	} {
		k := zoneKey(origin, 7, state.KeyActive)
		change(k)
		if r := w.apply(putZoneKey(k)); r[0].Err == nil || r[0].Err.Kind != errs.Invalid {
			t.Errorf("%s: error = %v, want Invalid", what, r[0].Err)
		}
	}
	// The private key must be encrypted with the cluster's current data key, which is number 1.
	other := zoneKey(origin, 7, state.KeyActive)
	other.KeyVersion = 2
	w.mustRefuse(errs.Conflict, putZoneKey(other))
	w.mustApply(putZoneKey(zoneKey("64/26.0.0.10.in-addr.arpa", 7, state.KeyActive)))
	if got := w.keyStates("64/26.0.0.10.in-addr.arpa"); got != "7 active;" {
		t.Errorf("keys = %s, want 7 active", got)
	}
	// A different key cannot reuse a tag.
	same := zoneKey("64/26.0.0.10.in-addr.arpa", 7, state.KeyActive)
	same.PublicKey[0]++
	w.mustRefuse(errs.Conflict, putZoneKey(same))
}

func TestSigningAgain(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(putZoneKey(zoneKey(origin, 7, state.KeyActive)))
	index, events := w.store.Read().Cluster().GetZoneIndex(), len(slices.Collect(w.store.Read().Events(0)))
	again := zoneKey(origin, 7, state.KeyActive)
	again.Ciphertext, again.Signed = []byte("changed"), timestamppb.New(start.Add(time.Hour))
	since := w.store.Read().ZoneKey(origin + "/7").GetSince().AsTime()
	w.mustApply(putZoneKey(again))
	got := w.store.Read().ZoneKey(origin + "/7")
	if !got.GetSigned().AsTime().Equal(start.Add(time.Hour)) || !got.GetSince().AsTime().Equal(since) || string(got.GetCiphertext()) != "old" {
		t.Errorf("key = %v, want only its signing time changed", got)
	}
	if w.store.Read().Cluster().GetZoneIndex() <= index || len(slices.Collect(w.store.Read().Events(0))) != events {
		t.Error("want signing again to increase the serial without recording an event")
	}
}

// The data key encrypts the DNSSEC private keys. Data key 1 can be dropped only after every zone key has been re-encrypted with data
// key 2. The arguments of putDataKeys are the record's version, and the oldest and newest data key that it contains.
func TestDataKeyLeavesNoZoneKeyBehind(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(putZoneKey(zoneKey(origin, 7, state.KeyActive)))
	w.mustRefuse(errs.Conflict, putDataKeys(2, 2, 2))
	rotate := func(version, oldest uint64, tag uint32, keyVersion uint64) *raftlogv1.Command {
		c, k := putDataKeys(version, oldest, 2), zoneKey(origin, tag, state.KeyPublished)
		k.Ciphertext, k.KeyVersion = []byte("new"), keyVersion
		c.GetPutSealedKey().ZoneKeys = []*provisionrv1.ZoneKey{k}
		return c
	}
	w.mustRefuse(errs.Conflict, rotate(2, 1, 8, 2)) // There is no zone key 8.
	w.mustRefuse(errs.Invalid, rotate(2, 1, 7, 1))  // It is still encrypted with data key 1.
	w.mustApply(rotate(2, 1, 7, 2))
	w.mustApply(putDataKeys(3, 2, 2))
	if got := w.store.Read().ZoneKey(origin + "/7"); string(got.GetCiphertext()) != "new" || got.GetKeyVersion() != 2 || got.GetState() != state.KeyActive {
		t.Errorf("key = %v, want it re-encrypted with data key 2 and still active", got)
	}
	before := w.snapshot()
	if err := w.fsm.Restore(bytes.NewReader(before)); err != nil || !bytes.Equal(before, w.snapshot()) || w.keyStates(origin) != "7 active;" {
		t.Errorf("restored: %v, keys %s; want an identical snapshot with key 7 active", err, w.keyStates(origin))
	}
}

func TestSecretOfATransferKey(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(putSecret(secret("tsig", 1, 1, "one")))
	o := zone("default", origin)
	o.GetZone().Spec.Transfer = &provisionrv1.ZoneTransfer{Keys: []*provisionrv1.TransferKey{{Name: "ns2", Secret: "tsig"}}}
	w.mustApply(put(o))
	w.mustRefuse(errs.Conflict, remove("secrets", "tsig"))
	w.mustApply(put(zone("default", origin)))
	w.mustApply(remove("secrets", "tsig"))
}

// After any sequence of commands, a zone with keys has exactly one active key and at most one published key, and every change of the
// keys changes the serial.
func TestZoneKeyStates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newCluster(t)
		w.mustApply(putDataKeys(1, 1, 1))
		w.mustApply(signedZone("presigned"))
		states := []string{state.KeyPublished, state.KeyActive, state.KeyRetired}
		for range rapid.IntRange(1, 25).Draw(t, "commands") {
			tag := rapid.Uint32Range(1, 7).Draw(t, "tag")
			before, index := w.keyStates(origin), w.store.Read().Cluster().GetZoneIndex()
			if rapid.IntRange(0, 3).Draw(t, "what") == 0 {
				w.apply(removeZoneKey(state.ZoneKeyName(origin, tag)))
			} else {
				w.apply(putZoneKey(zoneKey(origin, tag, rapid.SampledFrom(states).Draw(t, "state"))))
			}
			active, published, all := 0, 0, 0
			for k := range w.store.Read().ZoneKeysOf(origin) {
				all++
				switch k.GetState() {
				case state.KeyActive:
					active++
				case state.KeyPublished:
					published++
				}
			}
			if active > 1 || published > 1 || all > maxKeysPerOrigin || all > 0 && active == 0 {
				t.Fatalf("keys %s, before %s", w.keyStates(origin), before)
			}
			if before != w.keyStates(origin) && w.store.Read().Cluster().GetZoneIndex() == index {
				t.Fatalf("keys went from %s to %s within one serial", before, w.keyStates(origin))
			}
		}
	})
}
