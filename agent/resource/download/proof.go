package download

import (
	"bytes"
	"io/fs"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_DOWNLOADS, Covers: []string{"download"}, Waits: true, Observe: observe,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetDownloads()) > 0 },
}}

// maxHashed is the largest download that the proof hashes. The resource hashes larger ones whenever their metadata changes.
const maxHashed = 16 << 20

// observe hashes what was fetched, and names the directories in which repairs have kept files.
func observe(p *prove.Round) prove.Verdict {
	const expected = "downloads as desired"
	root, err := p.Host.Open()
	if err != nil {
		return prove.Blind(expected, err)
	}
	defer root.Close()
	var wrong, aside []string
	for _, d := range p.State.Pool.GetDownloads() {
		place := p.Host.Resolve(d.Path) // A parent directory may be a package's symbolic link.
		kept, _ := fs.Glob(root.FS(), strings.TrimPrefix(place, "/")+AddedSuffix+"*")
		for _, dir := range kept {
			aside = append(aside, "/"+dir)
		}
		info, err := root.Lstat(strings.TrimPrefix(place, "/"))
		switch {
		case err != nil:
			wrong = append(wrong, d.Path+" is missing")
		case d.Extract && !info.IsDir():
			wrong = append(wrong, d.Path+" is not a directory")
		case !d.Extract && !info.Mode().IsRegular():
			wrong = append(wrong, d.Path+" is not a regular file")
		case !d.Extract && info.Size() <= maxHashed:
			content, err := p.Host.ReadFile(d.Path)
			sum := desired.DigestOf(d).NewHash()
			sum.Write(content)
			if err != nil || !bytes.Equal(sum.Sum(nil), desired.DigestOf(d)) {
				wrong = append(wrong, d.Path+" has another hash")
			}
		}
	}
	return prove.Mismatch(expected, wrong, prove.Repairs).Noting("files were set aside in", aside)
}
