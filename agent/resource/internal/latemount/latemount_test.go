package latemount_test

import (
	"testing"

	"github.com/provisionr/provisionr/agent/resource/internal/latemount"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Above reports whether a path is strictly below a file system that is mounted late in the boot, because it waits for the network or
// for cloud-init. The root file system never counts, and a late mount such as /srv is not below itself.
func TestAbove(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "etc/fstab", `LABEL=root / ext4 _netdev 0 1
/dev/disk/cloud/azure_resource-part1 /mnt auto defaults,nofail,x-systemd.requires=cloud-init.service,_netdev,comment=cloudconfig 0 2
/dev/xvdb /media/ephemeral0 auto defaults,nofail,x-systemd.requires=cloud-init.service,comment=cloudconfig 0 2
files:/home /home/ nfs4
LABEL=var /var ext4 defaults 0 2
`)
	pool := []*agentv1.Filesystem{{Path: "/srv", Options: []string{"_netdev"}}, {Path: "/data"}}
	for path, want := range map[string]bool{
		"/mnt/data": true, "/media/ephemeral0/a/b": true, "/home/data": true, "/srv/data": true,
		"/mnt2": false, "/srv": false, "/var/data": false, "/data/log": false,
	} {
		if got, err := latemount.Above(&h, pool, path); err != nil || got != want {
			t.Errorf("%s: got %t, %v; want %t", path, got, err, want)
		}
	}
}
