package debindex

import (
	"bytes"
	"slices"
	"testing"
)

func TestRelationsCompareVersions(t *testing.T) {
	for text, want := range map[string]bool{
		"a": true, "a:any (= 1.10)": true, "a (>= 1.9)": true, "a(<=1.10)": true, "a (>> 1.10~rc1)": true,
		"a (<< 1.10)": false, "a (>> 1.10)": false, "a (= 1.9)": false, "a (>= 1:1)": false,
	} {
		if r := Relations(text)[0][0]; r.Name != "a" || r.Allows("1.10") != want {
			t.Errorf("%q gives %+v; want Allows(1.10) = %t", text, r, want)
		}
	}
}

// FuzzScan checks that, for any input, replacing Filename with WithField yields exactly one stanza, which has the new file name.
func FuzzScan(f *testing.F) {
	f.Add([]byte("Package: a\nfilename: x\nDepends: b (>= 1) | c:any,\n d\nDescription: e\n Filename: y\n\n\nPackage: b\nFilename: z"))
	f.Fuzz(func(t *testing.T, text []byte) {
		_ = Scan(bytes.NewReader(text), func(stanza []byte) {
			p := Parse(stanza)
			for _, r := range slices.Concat(Relations(p.Depends)...) {
				r.Allows(p.Version)
			}
			var files []string
			_ = Scan(bytes.NewReader(WithField(stanza, "Filename", "ours")), func(again []byte) { files = append(files, Field(again, "Filename")) })
			if !slices.Equal(files, []string{"ours"}) {
				t.Errorf("rewriting %q gave the file names %q, want only ours", stanza, files)
			}
		})
	})
}
