package chart

import (
	"fmt"
	"strings"

	"rsc.io/qr"
)

// QR is a QR code as SVG path data, with one unit per module.
type QR struct {
	Size int
	Path string
}

// NewQR encodes text as a QR code. It returns nil if the text is too long.
func NewQR(text string) *QR {
	const quietZone = 4 // ISO/IEC 18004
	code, err := qr.Encode(text, qr.L)
	if err != nil {
		return nil
	}
	var path strings.Builder
	for y := range code.Size {
		for x := range code.Size {
			if code.Black(x, y) {
				fmt.Fprintf(&path, "M%d %dh1v1h-1z", x+quietZone, y+quietZone)
			}
		}
	}
	return &QR{code.Size + 2*quietZone, path.String()}
}
