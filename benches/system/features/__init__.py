"""Times each feature at two sizes."""
