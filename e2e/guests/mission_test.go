//go:build machine

package guests

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestOneManifest applies one manifest to each cloud in turn, and changes only its provider. The pool must bring its data along, and have
// the same proofs and package versions as on the first cloud. Each cloud is a subtest and one boot; -run may select any two or more.
func TestOneManifest(t *testing.T) {
	w := newTestEnv(t)
	var clouds []*runningCloud
	for _, p := range []profile{ec2Profile, hetznerProfile, openstackProfile, vsphereProfile, gceProfile, azureProfile} {
		clouds = append(clouds, w.start(p))
	}
	c := startCluster(t, w, clouds...)
	manifest := withSettings(c.connectClouds(clouds), twoKeptDisks...)

	var first outcome
	var data []check
	var newerNginx string
	for _, cloud := range clouds {
		name := cloud.profile.Name
		c.step(t, name, func(c *cluster) {
			c.applyToOneMachine(withSettings(manifest, "provider: "+name))
			if at := c.machine().Spec.Provider; at != name {
				c.t.Errorf("app-1 has stayed at %s, and the next move starts from there", at)
				return
			}
			c.awaitProven()
			got := c.outcome()
			if data == nil {
				first = got
				// Publish newer packages. Later machines would install them if the pool's package lock, its record of exact versions,
				// did not work. The Compute Engine guest even installs the newer cloud-init before its agent starts.
				newerNginx = w.publishNewer("nginx-light")
				w.publishNewer("cloud-init")
			}
			if diff := cmp.Diff(first, got); diff != "" {
				c.t.Errorf("the pool differs (-on the first cloud +on %s):\n%s", name, diff)
			}
			c.expect(slices.Concat(data, cloud.Account.Checks)...)
			data = c.writeData()
		})
	}
	if out, err := c.tryCLI("lock", "update", "app", "--dry-run"); !foundChanges(err) || !strings.Contains(out, newerNginx) {
		t.Errorf("the last machine is not offered nginx-light %s, so the lock has not been tested: %v", newerNginx, err)
	}
}

// settingOfOneCloud matches the lines in which the pools of `provisionr init` differ between clouds.
var settingOfOneCloud = regexp.MustCompile(`(?m)^  (provider|placement|image): .*\n`)

// connectClouds applies the Provider and Network of each cloud, and declares the routes between them. It returns the pool of
// `provisionr init` without a provider, and with the placement or image of each cloud under perProvider.
func (c *cluster) connectClouds(clouds []*runningCloud) (pool string) {
	var networks []string
	perProvider := "  perProvider:\n"
	for _, cloud := range clouds {
		objects := strings.Split(c.initManifest(cloud), "---\n")
		network := withSettings(objects[1], fmt.Sprintf("routedTo: [%s]", strings.Join(networks, ", ")))
		c.cli("apply", "-f", c.saveManifest(objects[0]+"---\n"+network), "--yes")
		networks = append(networks, cloud.profile.Name)

		perProvider += "    " + cloud.profile.Name + ":\n"
		for _, setting := range settingOfOneCloud.FindAllStringSubmatch(objects[2], -1) {
			if setting[1] != "provider" {
				perProvider += "    " + setting[0]
			}
		}
		pool = settingOfOneCloud.ReplaceAllString(objects[2], "")
	}
	return pool + perProvider
}

// An outcome contains the properties of a pool that must be the same on every cloud.
type outcome struct {
	Lock string
	// Proofs has each assumption with the state of its proof.
	Proofs []string
	// Versions has what dpkg says of the pool's packages and all that they depend on.
	Versions map[string]string
}

// outcome describes app-1. It also expects the locked version of every other package that the machine's image happens to have.
func (c *cluster) outcome() outcome {
	var lock struct {
		ID       string
		Packages []struct {
			Name, Version string
			Required      bool
			File          *struct{}
		}
	}
	c.decode(&lock, "lock", "show", "app")
	o, installed := outcome{Lock: lock.ID, Proofs: c.proofs(), Versions: map[string]string{}}, c.installedVersions()
	for _, p := range lock.Packages {
		version, has := installed[p.Name]
		if p.Required {
			o.Versions[p.Name] = version
		}
		if (p.Required || has && p.File != nil) && version != p.Version {
			c.t.Errorf("%s has the version %q, but the lock has %s", p.Name, version, p.Version)
		}
	}
	if o.Versions["nginx-light"] == "" || !slices.Contains(o.Proofs, "packages proven") {
		c.t.Errorf("want nginx-light locked and the packages proven, got %+v", o)
	}
	c.t.Logf("lock %s requires %d of the %d installed packages; proofs: %q", o.Lock, len(o.Versions), len(installed), o.Proofs)
	return o
}

func (c *cluster) proofs() (proofs []string) {
	var report struct {
		Proofs []struct{ Assumption, State string }
	}
	c.decode(&report, "verify", "app", "--cached")
	for _, p := range report.Proofs {
		proofs = append(proofs, p.Assumption+" "+p.State)
	}
	slices.Sort(proofs)
	return slices.Compact(proofs)
}

func (c *cluster) installedVersions() map[string]string {
	versions := map[string]string{}
	for line := range strings.Lines(c.sh(`dpkg-query --show --showformat '${db:Status-Status} ${Package} ${Version}\n'`)) {
		if f := strings.Fields(line); f[0] == "installed" {
			versions[f[1]] = f[2]
		}
	}
	return versions
}
