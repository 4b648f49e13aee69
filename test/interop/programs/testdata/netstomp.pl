# A client that follows the Net::Stomp manual. Usage: perl netstomp.pl HOST PORT
use strict;
use warnings;
use Net::Stomp;

$| = 1;
my ($host, $port) = @ARGV;
my $stomp = Net::Stomp->new({ hostname => $host, port => $port });
$stomp->connect({ login => 'guest', passcode => 'guest' });
for my $body ('one', 'two') {
    $stomp->send_with_receipt({ destination => '/queue/perl', body => $body }) or die "no receipt for $body\n";
}
$stomp->subscribe({
    destination => '/queue/perl', ack => 'client', 'activemq.prefetchSize' => 1,
});
for (1 .. 2) {
    my $frame = $stomp->receive_frame({ timeout => 10 }) or die "timed out waiting for a message\n";
    print $frame->command, ' ', $frame->body, "\n";
    $stomp->ack({ frame => $frame });
}
$stomp->unsubscribe({ destination => '/queue/perl' });
$stomp->send({ destination => '/queue/perl', body => 'three' });
$stomp->disconnect;
