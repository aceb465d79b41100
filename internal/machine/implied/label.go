package implied

import (
	"fmt"
	"hash/fnv"
	"io"
	"strings"
)

// maxLabel is the limit of vfat, which has the shortest labels.
const maxLabel = 11

// Label returns the label of a file system that names none. A long path is shortened to its end plus a hash.
func Label(path string) string {
	l := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '_':
			return r
		}
		return '-'
	}, strings.Trim(path, "/"))
	if len(l) <= maxLabel {
		return l
	}
	sum := fnv.New32a()
	// Writing to a hash never fails.
	_, _ = io.WriteString(sum, path)
	return fmt.Sprintf("%s-%04x", strings.TrimLeft(l[len(l)-(maxLabel-5):], "-"), sum.Sum32()&0xffff)
}
