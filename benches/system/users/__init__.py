"""An honest user beside a hostile one."""
