
# Appended after prelude.tcl. With SUITE_BINARY, each `start_server` starts that binary with the settings of its group.

# Replaces the suite's own search, whose port another process could take.
proc find_available_port {args} { exec python3 $::env(SUITE_PORTS) [pid] 1 }

if {[info exists ::env(SUITE_BINARY)]} {
    # Returns the command line, and the commands that apply the other settings.
    proc suite_settings {dir port overrides} {
        set binary $::env(SUITE_BINARY)
        if {[file tail $binary] eq "redis-server"} {
            set words [list $binary --bind 127.0.0.1 --port $port --save "" --dir $dir --enable-debug-command yes]
            dict for {name value} $overrides { lappend words --$name {*}$value }
            return [list $words {}]
        }
        if {[info exists ::env(SLOTCASK_TEST_SHARDS)]} { exec env -i $binary create $dir/db --shards $::env(SLOTCASK_TEST_SHARDS) 2>@1 }
        set words [list env -i $binary serve $dir/db --listen 127.0.0.1:$port]
        set commands {}
        dict for {name value} $overrides {
            switch $name {
                dir {}
                requirepass {
                    exec echo $value > $dir/secret
                    lappend words --secret-file $dir/secret
                }
                aclfile { lappend words --acl-file [dict get $overrides dir]/$value }
                user { lappend commands [list acl setuser [lindex $value 0] reset {*}[lrange $value 1 end]] }
                default { lappend commands [list config set $name $value] }
            }
        }
        if {[dict exists $overrides aclfile]} { lappend commands {acl load} }
        list $words $commands
    }

    proc start_server {options code} {
        set overrides [expr {[dict exists $options overrides] ? [dict get $options overrides] : {}}]
        set dir [tmpdir own]
        set port [find_available_port]
        lassign [suite_settings $dir $port $overrides] words commands
        set pid [exec {*}$words >& $dir/log &]
        try {
            set is_ready {![catch {set client [redis 127.0.0.1 $port]}]}
            wait_for_condition 1200 100 $is_ready else { error "the server does not listen: [exec cat $dir/log]" }
            if {[dict exists $overrides requirepass]} { $client auth [dict get $overrides requirepass] }
            wait_for_condition 1200 100 {![catch {$client dbsize}]} else { error "the server does not answer" }
            foreach command $commands { $client {*}$command }
            $client close
            set client [redis 127.0.0.1 $port]
            if {![dict exists $overrides requirepass]} { $client select 9 }
            lappend ::servers [dict create host 127.0.0.1 port $port config [dict create port $port {*}$overrides] client $client]
            try { uplevel 1 $code } finally { lpop ::servers }
        } finally {
            exec kill -9 $pid
        }
        if {[string match *panicked* [exec cat $dir/log]]} { error "the server failed: [exec cat $dir/log]" }
    }
}
