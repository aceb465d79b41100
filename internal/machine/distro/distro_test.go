package distro

import "testing"

func TestIsRelease(t *testing.T) {
	for _, c := range []struct {
		distribution, versionID, release string
		want                             bool
	}{
		{"rhel", "9.4", "9", true},
		{"rocky", "8.10", "8", true},
		{"almalinux", "10.0", "10", true},
		{"amzn", "2023", "2023", true},
		{"rocky", "9.4", "8", false},
		{"amzn", "2", "2023", false},
		{"ubuntu", "24.04", "24", false},
		{"ubuntu", "24.04", "24.04", true},
	} {
		if got := IsRelease(c.distribution, c.versionID, c.release); got != c.want {
			t.Errorf("%s %s is release %s: %v, want %v", c.distribution, c.versionID, c.release, got, c.want)
		}
	}
}
