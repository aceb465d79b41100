package zone

import (
	"encoding/binary"
	"testing"
)

func TestOPTIsCountedAfter255AdditionalRecords(t *testing.T) {
	header := make([]byte, headerSize)
	addToCount(header, additionalCount, 255)
	q := Query{edns: true}
	msg := q.appendOPT(header, 0, Success, &Reply{Max: MaxMessage})
	if got := binary.BigEndian.Uint16(msg[additionalCount:]); got != 256 {
		t.Errorf("ARCOUNT = %d, want 256", got)
	}
}
