package implied

import (
	"fmt"
	"hash/fnv"
	"io"
	"strings"
)

// maxLabel is the limit of vfat, which has the shortest labels.
const maxLabel = 11

// Label returns the default label of the file system that is mounted at path: "/srv/data" gives "srv-data". A label that would be too
// long is shortened to its last characters plus a hash of the path.
func Label(path string) string {
	label := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '_':
			return r
		}
		return '-'
	}, strings.Trim(path, "/"))
	if len(label) <= maxLabel {
		return label
	}
	sum := fnv.New32a()
	// Writing to a hash never fails.
	_, _ = io.WriteString(sum, path)
	return fmt.Sprintf("%s-%04x", strings.TrimLeft(label[len(label)-(maxLabel-5):], "-"), sum.Sum32()&0xffff)
}
