// Package certexpiry finds out when a certificate chain or a set of certificate authorities stops working. Its
// functions skip whatever they cannot parse, and return the zero time if there is no certificate.
package certexpiry

import (
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"
)

// OfChain returns when the first certificate of a chain expires. Each certificate is DER-encoded.
func OfChain(chain [][]byte) time.Time { return pick(chain, slices.MinFunc) }

// OfPEMChain is like OfChain for the content of a PEM file.
func OfPEMChain(text []byte) time.Time { return OfChain(decode(text)) }

// OfAuthorities returns when the last certificate in a PEM file expires. An earlier expiry is normal, because the file
// holds both the old and the new authority while one replaces the other.
func OfAuthorities(text []byte) time.Time { return pick(decode(text), slices.MaxFunc) }

func pick(certificates [][]byte, choose func([]time.Time, func(a, b time.Time) int) time.Time) time.Time {
	var times []time.Time
	for _, der := range certificates {
		if c, err := x509.ParseCertificate(der); err == nil {
			times = append(times, c.NotAfter)
		}
	}
	if len(times) == 0 {
		return time.Time{}
	}
	return choose(times, time.Time.Compare)
}

func decode(text []byte) (blocks [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block.Bytes)
	}
	return blocks
}
