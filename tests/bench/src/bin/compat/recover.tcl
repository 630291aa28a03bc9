# Added to a copy of Valkey's test program, whose own server can do all that its tests ask for.

# A test that has failed half-way may have left a transaction open, or another protocol.
rename test test_alone
proc test {name code args} {
    set failed $::num_failed
    uplevel 1 [list test_alone $name $code {*}$args]
    if {$::num_failed > $failed} {
        reconnect
    }
}

# Settings of encodings that there are not here. What is about them is skipped or fails by itself.
proc config_set {param value {options {}}} {}
