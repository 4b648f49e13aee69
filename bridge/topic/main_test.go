package topic_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/test/fixture/natstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, natstest.KnownLeaks...) }
