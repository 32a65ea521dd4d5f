"""Our main job beside the fastest engines that merge fields."""
