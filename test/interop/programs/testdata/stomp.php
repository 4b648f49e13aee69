<?php
// A client that follows the manual of PHP's stomp extension. Usage: php stomp.php tcp://HOST:PORT
$stomp = new Stomp($argv[1], 'guest', 'guest');
$stomp->setReadTimeout(10);
$stomp->subscribe('/queue/php', ['prefetch-count' => '1']);
foreach (['one', 'two'] as $body) {
    if (!$stomp->send('/queue/php', $body, ['receipt' => "r-$body", 'persistent' => 'true'])) {
        fwrite(STDERR, 'send: ' . $stomp->error() . "\n");
        exit(1);
    }
}
for ($i = 0; $i < 2; $i++) {
    $frame = $stomp->readFrame();
    if ($frame === false) {
        fwrite(STDERR, 'readFrame: ' . $stomp->error() . "\n");
        exit(1);
    }
    echo $frame->command, ' ', $frame->body, "\n";
    $stomp->ack($frame);
}
$stomp->begin('t1');
$stomp->send('/queue/php', 'three', ['transaction' => 't1']);
$stomp->commit('t1');
echo $stomp->readFrame()->body, "\n";
unset($stomp); // Disconnects without acknowledging the third message.
