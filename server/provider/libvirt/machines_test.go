//go:build machine

package main

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func wantKind(t *testing.T, err error, kind provider.ErrorKind, says string) {
	t.Helper()
	if provider.KindOf(err) != kind || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v (%s), want %s with %q", err, provider.KindOf(err), kind, says)
	}
}

// images fetches an image once, replaces an incomplete upload, and keeps a wrong or dangerous one off the host.
func (h *host) images(t *testing.T) {
	dir := t.TempDir()
	for _, args := range []string{"good 12G", "-b good -F qcow2 chained"} {
		create := exec.Command("qemu-img", strings.Fields("create -q -f qcow2 "+args)...)
		create.Dir = dir
		check(t, create.Run())
	}
	var fetches atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		http.FileServer(http.Dir(dir)).ServeHTTP(w, r)
	}))
	defer web.Close()
	sum := func(name string) string {
		return fmt.Sprintf("%x", sha256.Sum256(must(os.ReadFile(filepath.Join(dir, name)))))
	}
	p := h.start(t, "images")
	launch := func(url, sum string) error {
		w := smallWish()
		w.Image = &provisionrv1.Image{Url: url, Sha256: sum}
		request := requestFor(t, p, "images", w)
		id := request.Request.GetMachineId()
		if _, err := p.Launch(t.Context(), request); err != nil {
			return err
		}
		_, size, _, err := h.api.StorageVolGetInfo(must(h.api.StorageVolLookupByName(h.pool, names("images").volumeName(id, rootVolume))))
		if size != 12*gib {
			t.Errorf("the root disk has %d bytes, %v, want those of its image", size, err)
		}
		return p.Terminate(t.Context(), id, "")
	}
	wantKind(t, launch(web.URL+"/chained", sum("good")), provider.Invalid, "does not have the hash")
	wantKind(t, launch(dir+"/chained", sum("chained")), provider.Invalid, "refers to another file")
	wantKind(t, launch(web.URL+"/none", sum("good")), provider.Invalid, "404")
	if left := must(filepath.Glob(h.Images + "/" + ownPrefix + "*")); len(left) > 0 {
		t.Errorf("refused images left %v", left)
	}
	h.addVolume(t, imagePrefix+sum("good"), []byte("the beginning"))
	fetches.Store(0)
	for range 2 {
		check(t, launch(web.URL+"/good", sum("good")))
	}
	if fetches.Load() != 1 {
		t.Errorf("the image was fetched %d times, want once", fetches.Load())
	}
}

// strangers shows that a copy of a machine, and the disks of other domains, are left alone.
func (h *host) strangers(t *testing.T) {
	p, id := h.start(t, "strangers"), newID()
	h.addVolume(t, "debian-12-mail.img", make([]byte, 512))
	const disk = `<devices><disk type='file'><source file='/var/lib/libvirt/images/debian-12-mail.img'/><target dev='vda'/></disk></devices>`
	h.define(t, "copy", guestMiB, tagged(id)+disk)
	defer func() {
		check(t, h.api.StorageVolDelete(must(h.api.StorageVolLookupByName(h.pool, "debian-12-mail.img")), 0))
	}()
	if all := listed(t, p); len(all) > 0 {
		t.Errorf("a copy is listed: %v", all)
	}
	check(t, p.Terminate(t.Context(), id, ""))
	if _, err := h.api.DomainLookupByName("copy"); err != nil {
		t.Errorf("the copy is gone: %v", err)
	}
	if image := requestFor(t, p, "strangers", smallWish()).Request.GetChoice().GetImage(); image != blankImage {
		t.Errorf("machines would boot from %s, want %s", image, blankImage)
	}
	wantKind(t, p.(provider.DiskKeeper).DeleteKeptDisk(t.Context(), blankImage), provider.Invalid, "not a kept disk")
}

// migrated shows that a domain which runs on another host is neither started a second time nor deleted.
func (h *host) migrated(t *testing.T) {
	const domainGetState = 212
	p := h.start(t, "migrated")
	ids, _ := h.fill(t, "migrated", 1)
	if all := listed(t, p); len(all) != 1 || all[0].State != provider.Stopped {
		t.Errorf("before the migration, got %v, want a stopped machine", all)
	}
	h.set(func(procedure uint32) fate {
		return map[uint32]fate{domainGetState: emigrate, domainCreate: drop}[procedure]
	})
	defer h.set(nil)
	wantKind(t, provider.Start(t.Context(), p, ids[0], ""), provider.Held, "migrate it back")
	wantKind(t, p.Terminate(t.Context(), ids[0], ""), provider.Held, "migrate it back")
	if all := listed(t, p); len(all) != 1 || all[0].State != provider.Running {
		t.Errorf("got %v, want a running machine", all)
	}
}

// attempts launches on a bridge. A later attempt has another token, and so needs a new domain.
func (h *host) attempts(t *testing.T) {
	p, w := h.start(t, "attempts"), smallWish()
	w.Network.Spec.Id = "bridge:lab0"
	request := requestFor(t, p, "attempts", w)
	id := request.Request.GetMachineId()
	var calls []uint32
	h.set(func(procedure uint32) fate { calls = append(calls, procedure); return pass })
	for _, attempt := range []uint32{1, 2, 2} {
		request.Request.Attempt = attempt
		must(p.Launch(t.Context(), request))
	}
	check(t, p.Restart(t.Context(), id, ""))
	h.set(nil)
	calls = slices.DeleteFunc(calls, func(p uint32) bool { return p != domainCreate && p != domainDestroy && p != domainReset })
	if want := []uint32{domainCreate, domainDestroy, domainCreate, domainReset}; !slices.Equal(calls, want) {
		t.Errorf("got procedures %v, want %v", calls, want)
	}
	request.Request.Attempt = 1
	_, err := p.Launch(t.Context(), request)
	wantKind(t, err, provider.Unknown, "a later attempt")
	check(t, p.Terminate(t.Context(), id, ""))
}

// shutdown plays a guest that writes to its kept disk, and powers off a while after it is asked to.
func (h *host) shutdown(t *testing.T) {
	const domainShutdown, domainIsActive = 33, 150
	p, w := h.start(t, "shutdown"), smallWish()
	w.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}
	request := requestFor(t, p, "shutdown", w)
	request.Request.KeptDisks = []uint32{1}
	id := must(p.Launch(t.Context(), request)).MachineID
	guest := must(h.api.DomainLookupByUUID(names("shutdown").domainUUID(id)))
	for _, command := range []string{`"aio_write 0 512"`, "aio_flush"} {
		must(h.api.QEMUDomainMonitorCommand(guest, "qemu-io -d virtio-disk1/virtio-backend "+command, 1))
	}
	var calls []uint32
	h.set(func(procedure uint32) fate {
		if procedure == domainShutdown || procedure == domainIsActive || procedure == domainDestroy {
			if calls = append(calls, procedure); len(calls) == 3 {
				_ = h.api.DomainDestroy(guest) // a failure shows as further calls
			}
		}
		return pass
	})
	check(t, p.Terminate(t.Context(), id, ""))
	h.set(nil)
	if want := []uint32{domainShutdown, domainIsActive, domainIsActive, domainDestroy}; !slices.Equal(calls, want) {
		t.Errorf("got procedures %v, want %v", calls, want)
	}
}

func (h *host) findings(t *testing.T) {
	w := smallWish()
	w.Count, w.Hardware.DiskGib = hostMiB/guestMiB+1, 65536
	outcomes := func(socket string) (text string) {
		for _, f := range h.startAt(t, "check", "qemu:///system?socket="+socket).(provider.Checker).Check(t.Context(), w, nil) {
			text += f.GetTopic() + " " + strings.TrimPrefix(f.GetOutcome().String(), "OUTCOME_") + ", "
		}
		return text
	}
	const rest = "quota MISSING, quota WARNING, route MISSING, "
	for socket, want := range map[string]string{h.Socket: "permission OK, " + rest, h.Socket + "-ro": "permission MISSING, " + rest} {
		if got := outcomes(socket); got != want {
			t.Errorf("%s: got %s want %s", socket, got, want)
		}
	}
}

// killed kills the plugin at each call of a launch and a termination that changes something, while libvirtd is at work on it. Another
// plugin then finishes or abandons the launch. There is never a second machine, nothing is left, and the kept disk stays the same file.
func (h *host) killed(t *testing.T) {
	const cluster = "killed"
	changes := []uint32{domainCreate, domainDefine, domainDestroy, domainAutostart, domainUndefine, volumeCreate, volumeDelete, volumeUpload}
	survivor, w := h.start(t, cluster), smallWish()
	w.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}
	keptPath := filepath.Join(h.Images, names(cluster).keptName("web-1", 1, 0))
	var kept os.FileInfo
	for round, done := 0, false; !done; round++ {
		request := requestFor(t, survivor, cluster, w)
		request.Request.KeptDisks = []uint32{1}
		id, victim, left := request.Request.GetMachineId(), h.start(t, cluster), round/2
		h.set(func(procedure uint32) fate {
			if slices.Contains(changes, procedure) {
				if left--; left == -1 {
					return kill
				}
			}
			return pass
		})
		_, err := victim.Launch(t.Context(), request)
		launched := err == nil
		if launched {
			err = victim.Terminate(t.Context(), id, "")
		}
		if done = err == nil; !done {
			wantKind(t, err, provider.Unknown, "")
		}
		if !launched && round%2 == 0 {
			must(survivor.Launch(t.Context(), request))
			if all := listed(t, survivor); len(all) != 1 || all[0].State != provider.Running {
				t.Fatalf("round %d: got %v, want one running machine", round, all)
			}
		}
		// libvirtd may finish the last call later. The servers then delete what a list shows.
		check(t, provider.Await(t.Context(), 10*time.Millisecond, time.Second, func() (bool, error) {
			err := survivor.Terminate(t.Context(), id, "")
			return len(listed(t, survivor)) == 0, err
		}))
		h.set(nil)
		if files := slices.DeleteFunc(h.files(cluster), func(path string) bool { return path == keptPath }); len(files) > 0 {
			t.Fatalf("round %d left %v, which no list shows", round, files)
		}
		now, err := os.Stat(keptPath)
		if kept != nil && (err != nil || !os.SameFile(kept, now)) {
			t.Fatalf("round %d lost the kept disk: %v", round, err)
		}
		if kept == nil && err == nil {
			// An open file keeps its inode from being used again.
			defer must(os.Open(keptPath)).Close()
			kept = now
		}
	}
}
