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

func wantKind(t *testing.T, err error, kind provider.ErrorKind, wantText string) {
	t.Helper()
	if provider.KindOf(err) != kind || !strings.Contains(err.Error(), wantText) {
		t.Errorf("got %v (%s), want %s with %q", err, provider.KindOf(err), kind, wantText)
	}
}

// testImages checks that a wrong or dangerous image never reaches the host, that an incomplete upload is replaced, and that an image is
// fetched only once. Like the other test methods of host, it is a subtest of TestLibvirtd.
func (h *host) testImages(t *testing.T) {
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
	p := h.startPlugin(t, "images")
	launch := func(url, sum string) error {
		w := smallWish()
		w.Image = &provisionrv1.Image{Url: url, Sha256: sum}
		request := requestFor(t, p, "images", w)
		id := request.Request.GetMachineId()
		if _, err := p.Launch(t.Context(), request); err != nil {
			return err
		}
		_, size, _, err := h.api.StorageVolGetInfo(must(h.api.StorageVolLookupByName(h.pool, namer("images").volumeName(id, rootVolume))))
		if size != 12*gib {
			t.Errorf("the root disk has %d bytes, %v, want the image's 12 GiB", size, err)
		}
		return p.Terminate(t.Context(), id, "")
	}
	wantKind(t, launch(web.URL+"/chained", sum("good")), provider.Invalid, "does not have the hash")
	wantKind(t, launch(dir+"/chained", sum("chained")), provider.Invalid, "refers to another file")
	wantKind(t, launch(web.URL+"/none", sum("good")), provider.Invalid, "404")
	if left := must(filepath.Glob(h.Images + "/" + ownPrefix + "*")); len(left) > 0 {
		t.Errorf("refused images left %v", left)
	}
	// Simulate an interrupted upload, and launch twice.
	h.addVolume(t, imagePrefix+sum("good"), []byte("the beginning"))
	fetches.Store(0)
	for range 2 {
		check(t, launch(web.URL+"/good", sum("good")))
	}
	if fetches.Load() != 1 {
		t.Errorf("the image was fetched %d times, want once", fetches.Load())
	}
}

// testForeignDomains checks that a user's clone of a machine, and the disks of other domains, are left alone.
func (h *host) testForeignDomains(t *testing.T) {
	p, id := h.startPlugin(t, "strangers"), newID()
	h.addVolume(t, "debian-12-mail.img", make([]byte, 512))
	const disk = `<devices><disk type='file'><source file='/var/lib/libvirt/images/debian-12-mail.img'/><target dev='vda'/></disk></devices>`
	h.define(t, "copy", guestMiB, metadataXML(id)+disk)
	defer func() {
		check(t, h.api.StorageVolDelete(must(h.api.StorageVolLookupByName(h.pool, "debian-12-mail.img")), 0))
	}()
	if all := listInstances(t, p); len(all) > 0 {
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

// testMigrated shows that a domain which runs on another host is neither started a second time nor deleted.
func (h *host) testMigrated(t *testing.T) {
	const domainGetState = 212
	p := h.startPlugin(t, "migrated")
	ids, _ := h.defineMachines(t, "migrated", 1)
	if all := listInstances(t, p); len(all) != 1 || all[0].State != provider.Stopped {
		t.Errorf("before the migration, got %v, want a stopped machine", all)
	}
	h.intercept(func(procedure uint32) action {
		return map[uint32]action{domainGetState: reportMigrated, domainCreate: dropRequest}[procedure]
	})
	defer h.intercept(nil)
	wantKind(t, provider.Start(t.Context(), p, ids[0], ""), provider.Held, "migrate it back")
	wantKind(t, p.Terminate(t.Context(), ids[0], ""), provider.Held, "migrate it back")
	if all := listInstances(t, p); len(all) != 1 || all[0].State != provider.Running {
		t.Errorf("got %v, want a running machine", all)
	}
}

// testAttempts checks that a later launch attempt replaces the domain, because it has a new join token, that repeating an attempt
// changes nothing, and that an earlier attempt is rejected. It also covers launching on a host bridge.
func (h *host) testAttempts(t *testing.T) {
	p, w := h.startPlugin(t, "attempts"), smallWish()
	w.Network.Spec.Id = "bridge:lab0"
	request := requestFor(t, p, "attempts", w)
	id := request.Request.GetMachineId()
	var calls []uint32
	h.intercept(func(procedure uint32) action { calls = append(calls, procedure); return pass })
	for _, attempt := range []uint32{1, 2, 2} {
		request.Request.Attempt = attempt
		must(p.Launch(t.Context(), request))
	}
	check(t, p.Restart(t.Context(), id, ""))
	h.intercept(nil)
	calls = slices.DeleteFunc(calls, func(p uint32) bool { return p != domainCreate && p != domainDestroy && p != domainReset })
	if want := []uint32{domainCreate, domainDestroy, domainCreate, domainReset}; !slices.Equal(calls, want) {
		t.Errorf("got procedures %v, want %v", calls, want)
	}
	request.Request.Attempt = 1
	_, err := p.Launch(t.Context(), request)
	wantKind(t, err, provider.Unknown, "a later attempt")
	check(t, p.Terminate(t.Context(), id, ""))
}

// testShutdown checks that Terminate waits for a guest that has written to its kept disk. The test simulates the write, and powers the
// guest off when the plugin polls for the second time.
func (h *host) testShutdown(t *testing.T) {
	const domainShutdown, domainIsActive = 33, 150
	p, w := h.startPlugin(t, "shutdown"), smallWish()
	w.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}
	request := requestFor(t, p, "shutdown", w)
	request.Request.KeptDisks = []uint32{1}
	id := must(p.Launch(t.Context(), request)).MachineID
	guest := must(h.api.DomainLookupByUUID(namer("shutdown").domainUUID(id)))
	for _, command := range []string{`"aio_write 0 512"`, "aio_flush"} {
		must(h.api.QEMUDomainMonitorCommand(guest, "qemu-io -d virtio-disk1/virtio-backend "+command, 1))
	}
	var calls []uint32
	h.intercept(func(procedure uint32) action {
		if procedure == domainShutdown || procedure == domainIsActive || procedure == domainDestroy {
			if calls = append(calls, procedure); len(calls) == 3 {
				_ = h.api.DomainDestroy(guest) // a failure shows as further calls
			}
		}
		return pass
	})
	check(t, p.Terminate(t.Context(), id, ""))
	h.intercept(nil)
	if want := []uint32{domainShutdown, domainIsActive, domainIsActive, domainDestroy}; !slices.Equal(calls, want) {
		t.Errorf("got procedures %v, want %v", calls, want)
	}
}

// testCheck checks the findings for a pool that needs too much memory and storage, over a read-write and a read-only socket.
func (h *host) testCheck(t *testing.T) {
	w := smallWish()
	w.Count, w.Hardware.DiskGib = hostMiB/guestMiB+1, 65536
	outcomes := func(socket string) (text string) {
		for _, f := range h.startPluginAt(t, "check", "qemu:///system?socket="+socket).(provider.Checker).Check(t.Context(), w, nil) {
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

// testKilled kills the plugin at each mutating call of a launch and a termination in turn, while libvirtd is processing the call. Each
// call gets two rounds: a second plugin finishes the interrupted launch in the even round, and abandons it in the odd round. There must
// be no duplicate machine and no leftover, and the kept disk must remain the same file.
func (h *host) testKilled(t *testing.T) {
	const cluster = "killed"
	changes := []uint32{domainCreate, domainDefine, domainDestroy, domainAutostart, domainUndefine, volumeCreate, volumeDelete, volumeUpload}
	survivor, w := h.startPlugin(t, cluster), smallWish()
	w.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}
	keptPath := filepath.Join(h.Images, namer(cluster).keptName("web-1", 1, 0))
	var kept os.FileInfo
	for round, done := 0, false; !done; round++ {
		request := requestFor(t, survivor, cluster, w)
		request.Request.KeptDisks = []uint32{1}
		id := request.Request.GetMachineId()
		victim := h.startPlugin(t, cluster)
		callsBeforeKill := round / 2
		h.intercept(func(procedure uint32) action {
			if slices.Contains(changes, procedure) {
				if callsBeforeKill--; callsBeforeKill == -1 {
					return killPlugin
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
			if all := listInstances(t, survivor); len(all) != 1 || all[0].State != provider.Running {
				t.Fatalf("round %d: got %v, want one running machine", round, all)
			}
		}
		// libvirtd may finish the killed plugin's last call late. Like a server, repeat Terminate until List shows nothing.
		check(t, provider.Await(t.Context(), 10*time.Millisecond, time.Second, func() (bool, error) {
			err := survivor.Terminate(t.Context(), id, "")
			return len(listInstances(t, survivor)) == 0, err
		}))
		h.intercept(nil)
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
