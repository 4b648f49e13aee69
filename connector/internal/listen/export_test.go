package listen

import "time"

// SetPollInterval sets how often the certificate files are checked for changes. Call it before Listen.
func (t *TLS) SetPollInterval(interval time.Duration) { t.pollInterval = interval }
