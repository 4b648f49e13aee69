package certexpiry_test

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/certexpiry"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestSeveralCertificates(t *testing.T) {
	year := func(y int) time.Time { return time.Date(y, 1, 1, 0, 0, 0, 0, time.UTC) }
	var text []byte
	for _, y := range []int{2102, 2101, 2104, 2103} {
		cert, key := rig.EncodeKeyPair(rig.NewIssuer().Sign(x509.Certificate{}, year(y)))
		text = append(text, cert+key...)
	}
	if got := certexpiry.OfPEMChain(text); !got.Equal(year(2101)) {
		t.Errorf("the chain expires at %v", got)
	}
	if got := certexpiry.OfAuthorities(text); !got.Equal(year(2104)) {
		t.Errorf("the authorities expire at %v", got)
	}
	if got := certexpiry.OfPEMChain([]byte("junk")); !got.IsZero() {
		t.Errorf("got %v without a certificate", got)
	}
}
