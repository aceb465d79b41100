package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Zone returns the machine's present time zone. Without a valid one, a machine runs on UTC.
func (h Host) Zone() (*time.Location, error) {
	data, err := os.ReadFile(filepath.Join(h.Root, "/etc/localtime")) // A link, which the other methods do not follow.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if zone, err := time.LoadLocationFromTZData("", data); err == nil {
		return zone, nil
	}
	return time.UTC, nil
}
