# Appended to a copy of the support files of Redis's suite.

# Settings that only choose Redis's encodings in memory. Tests set them to repeat their commands for each encoding.
set ::encoding_settings {^((hash|set|zset|list)-max-|list-compress-depth|lazyfree-|sanitize-dump-payload|save$)}
set ::encoding_values [dict create]
set ::encoding_defaults {entries 128 value 64 size -2}

# Answers CONFIG GET and SET for these settings if the server lacks them.
rename ::redis::__dispatch__ ::redis::__dispatch_to_server__
proc ::redis::__dispatch__ {id method args} {
    if {[string tolower $method] eq "config" && !$::redis::deferred($id) && [regexp $::encoding_settings [lindex $args 1]]} {
        if {![catch {::redis::__dispatch_to_server__ $id $method {*}$args} answer] && $answer ne ""} { return $answer }
        lassign $args verb name value
        if {[string tolower $verb] eq "set"} {
            dict set ::encoding_values $name $value
            return OK
        }
        set kind [lindex [split $name -] end]
        if {[dict exists $::encoding_values $name]} { return [list $name [dict get $::encoding_values $name]] }
        return [list $name [expr {[dict exists $::encoding_defaults $kind] ? [dict get $::encoding_defaults $kind] : 0}]]
    }
    ::redis::__dispatch_to_server__ $id $method {*}$args
}

set ::reasons {}
set file [open $::env(SUITE_REASONS)]
foreach line [split [read $file] "\n"] {
    if {$line ne "" && [string index $line 0] ne "#"} { lappend ::reasons {*}[split $line "\t"] }
}
close $file

rename test test_of_redis
proc test {name code {okpattern undefined} {tags {}}} {
    set reasons $::reasons
    # The unit `scripting` runs most of its tests twice: as functions, and as scripts.
    if {[info procs run_script] ne "" && [string match "*function load*" [info body run_script]]} {
        set reasons {{FUNCTION, which the server lacks} .}
    }
    foreach {reason pattern} $reasons {
        if {[regexp -- $pattern $name]} {
            send_data_packet $::test_server_fd ignore "$name: Reason: $reason"
            return
        }
    }
    set failed $::num_failed
    uplevel 1 [list test_of_redis $name $code $okpattern $tags]
    # A failed test may leave its connection in a transaction, or with unread answers.
    if {$::num_failed > $failed && [llength $::servers]} { catch reconnect }
}
